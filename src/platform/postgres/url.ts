/** PostgreSQL's connection URLs. No message quotes one that is wrong: it may hold a password. */
import { orUndefined } from "../../api/or-undefined.ts";
import { UsageError } from "../../api/usage-error.ts";

export function isPostgresUrl(text: string): boolean {
  return /^\s*postgres(ql)?:\/\//i.test(text);
}

/** Stands in for the missing host of `postgres://user@/db`, which the standard parser refuses. */
const noHost = "none.invalid";

function parsed(text: string): URL | undefined {
  const url = URL.parse(text.replace(/(?=\/)(?<=\/\/[^/]*@)/, noHost));
  if (url === null || !isPostgresUrl(text)) return undefined;
  // These show that a character of the password has cut it in two.
  const afterHost = [url.pathname, ...url.searchParams.keys()].join();
  if (afterHost.includes("@") || text.includes("#")) return undefined;
  const escaped = [url.username, url.password, url.hostname, url.pathname].join();
  if (orUndefined(() => decodeURIComponent(escaped)) === undefined) return undefined;
  if (url.hostname !== noHost) return url;
  const moved = new URL(`${url.protocol}//${url.pathname}${url.search}`);
  if (url.username) moved.searchParams.set("user", decodeURIComponent(url.username));
  if (url.password) moved.searchParams.set("password", decodeURIComponent(url.password));
  return moved;
}

/** @throws UsageError naming `what` */
export function parsePostgresUrl(text: string, what: string): URL {
  const url = parsed(text);
  if (url !== undefined) return url;
  throw new UsageError(
    `${what} must be a URL like postgres://user@host:5432/database, with one host; ` +
      "put the password into PGPASSWORD or ~/.pgpass, or percent-encode it",
  );
}

/** The options that `openPool` reads. */
const connectionOptions = (
  "host port user password passfile sslmode sslrootcert sslcert sslkey sslpassword " +
  "channel_binding application_name connect_timeout options"
).split(" ");

/** Says which option is unknown or repeated, if any. `more` are the caller's own options. */
export function wrongOption(url: URL, more: readonly string[]): string | undefined {
  const known = [...more, ...connectionOptions];
  for (const name of url.searchParams.keys()) {
    // What follows a password may be the rest of it.
    const shown = /password=/i.test(url.search) ? "of that name" : `"${name}"`;
    if (!known.includes(name)) return `it has no option ${shown}, only ${known.join(", ")}`;
    if (url.searchParams.getAll(name).length > 1) return `it has the option ${name} twice`;
  }
  return undefined;
}

/** The URL without its password, for which the environment may stand in. Unchanged without one. */
export function shownPostgresUrl(text: string): string {
  const url = parsed(text);
  if (url === undefined) return "postgres://***";
  const secrets = [...url.searchParams.keys()].filter((name) => /password/i.test(name));
  if (url.password === "" && secrets.length === 0) return text;
  url.password = "";
  for (const name of secrets) url.searchParams.delete(name);
  return url.href;
}
