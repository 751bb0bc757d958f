/** A PostgreSQL for one example, with its default settings. Your own databases are never used. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import { createInterface } from "node:readline";
import { freePort } from "./free-port.ts";
import type { Use } from "./sandbox.ts";

const script = path.join(import.meta.dirname, "../../scripts/service.sh");
const notInstalled = 3;

/** The URL of an empty database; undefined if PostgreSQL is not installed. */
export async function temporaryPostgres(use: Use): Promise<string | undefined> {
  // With `--tied` the server stops, and its data is deleted, when the script's input ends.
  const words = ["run", "postgres", String(await freePort()), "--tied"];
  const child = spawn(script, words, { stdio: ["pipe", "pipe", "inherit"] });
  const ended = once(child, "close");
  use({ close: () => Promise.all([child.stdin.end(), ended]) });
  for await (const url of createInterface(child.stdout)) return url;
  if ((await ended)[0] !== notInstalled) throw new Error("PostgreSQL did not start");
  console.log("skipped: PostgreSQL is not installed");
  return undefined;
}
