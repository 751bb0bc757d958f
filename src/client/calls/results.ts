/** For converting responses to the library's types, which have dates and no empty fields. */
import { neverUnix } from "../../api/exact-seconds.ts";

type NonEmpty<Fields> = { [Name in keyof Fields]?: Exclude<Fields[Name], undefined> };

/** Drops the fields that are undefined or empty strings. */
export function withoutEmpty<Fields extends object>(fields: Fields): NonEmpty<Fields> {
  const present: Partial<Fields> = {};
  for (const name in fields) {
    if (fields[name] !== undefined && fields[name] !== "") present[name] = fields[name];
  }
  return present as NonEmpty<Fields>;
}

export function dateOf(unix: number): Date;
export function dateOf(unix: number | undefined): Date | undefined;
export function dateOf(unix: number | undefined): Date | undefined {
  return unix === undefined ? undefined : new Date(Math.min(unix, neverUnix) * 1_000);
}
