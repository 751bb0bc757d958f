/** The arguments of the scripts that run rows: peers.ts and slow-disk.ts. */
import path from "node:path";
import { otherBuildOption, positive, refuse } from "../support/options.ts";
import type { Row, Settings } from "./comparison.ts";
import { rows } from "./rows.ts";

export const rowOptions = {
  seconds: { type: "string", default: "2" },
  "warm-up": { type: "string", default: "5" },
  rounds: { type: "string", default: "3" },
  jobs: { type: "string", default: "64" },
  messages: { type: "string", default: "30000" },
  documents: { type: "string", default: "100000" },
  only: { type: "string" },
  ...otherBuildOption,
} as const;

type Values = Record<Exclude<keyof typeof rowOptions, "only">, string> & { only?: string };

export function settingsOf(values: Values): Settings {
  return {
    connections: positive(values, "jobs"),
    seconds: positive(values, "seconds"),
    warmUpSeconds: positive(values, "warm-up"),
    rounds: positive(values, "rounds"),
    messages: positive(values, "messages"),
    documents: positive(values, "documents"),
    only: values.only?.split(","),
    otherBuild: path.resolve(values["other-build"]),
  };
}

export function rowsCalled(names: readonly string[]): { name: string; row: Row }[] {
  return names.map((name) => ({
    name,
    row: rows[name] ?? refuse(`no row is called ${name}; take ${Object.keys(rows).join(", ")}`),
  }));
}
