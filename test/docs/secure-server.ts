import { expect } from "vitest";
import type { Host } from "../support/hosts.ts";
import { commandsOf, recipe } from "./recipe.ts";

/** The first recipe of docs/operations/security.md, on which other pages build. */
export const secureServer = commandsOf(recipe("operations/security.md"), [
  "serve",
  "invite",
  "connect",
  "backUp",
]);

/** Follows that recipe until the client is connected to the server on `locks`. */
export async function serveAndConnect(hosts: { locks: Host; client: Host }): Promise<void> {
  await hosts.locks.serve(secureServer.serve);
  const printed = await hosts.locks.output(secureServer.invite);
  expect(printed.split("/")[0]).toBe(secureServer.connect.split("/")[0]);
  await hosts.client.output(printed);
}
