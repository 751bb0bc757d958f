/** Bulk `queue dlq redrive` against a slow server: progress and signals. */

import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { afterEach, beforeEach, expect, test } from "vitest";
import { withVersion } from "../support/version-response.ts";
import { Sandbox } from "./sandbox.ts";

/** Milliseconds for each batch. */
let batchMs: number;

let sandbox: Sandbox;
let server: Server;
let url: string;
/** Number of letters redriven so far. */
let redriven: number;
let dead: number;

beforeEach(async () => {
  sandbox = new Sandbox();
  redriven = 0;
  batchMs = 400;
  server = createServer(withVersion((request, response) => void respond(request, response)));
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
});
afterEach(async () => {
  server.closeAllConnections();
  await new Promise((resolve) => server.close(resolve));
  sandbox.remove();
});

/** Responds like a lockd with a slow store. */
async function respond(request: IncomingMessage, response: ServerResponse): Promise<void> {
  const text = (await request.toArray()).join("");
  const reply = (value: object) => response.end(JSON.stringify(value));
  response.setHeader("content-type", "application/json");
  if (request.url === "/v1/x/queue/list") {
    reply({ queues: [{ namespace: "default", queue: "jobs", dead: dead - redriven }] });
    return;
  }
  expect(request.url).toBe("/v1/x/queue/dlq/redrive");
  const { limit } = JSON.parse(text);
  await sleep(batchMs);
  redriven += limit;
  const more = redriven < dead;
  reply({ changed: limit, more, cursor: more ? `after-${redriven}` : undefined });
}

const words = ["queue", "dlq", "redrive", "jobs", "--all"];

test("lines of JSON with the server's own counts, then the result", async () => {
  dead = 1_000;
  const { code, stdout, stderr } = await sandbox.run([
    ...words,
    "-s",
    url,
    "--progress",
    "json",
    "--json",
  ]);
  expect([code, JSON.parse(stdout)]).toEqual([0, { redriven: 1_000 }]);
  const lines = stderr.trim().split("\n");
  expect(lines.length).toBeGreaterThan(1);
  for (const line of lines) {
    const { done, ...rest } = JSON.parse(line);
    const expected = { counted: "letters", total: 1_000, elapsed_ms: expect.any(Number) };
    expect(rest).toEqual({ progress: "redrive jobs", ...expected });
    expect([done % 100, done > 0]).toEqual([0, true]);
  }
});

test("a signal lets the batch finish and reports the count; a rerun continues", async () => {
  // Half a minute of work, so that the signal arrives in time even on a slow machine.
  dead = 8_000;
  const started = sandbox.start([...words, "-s", url, "--progress", "json"]);
  await started.waitForStderr('"done":');
  started.child.kill("SIGINT");
  const { code, stdout, stderr } = await started.ended;
  expect([code, stdout]).toEqual([130, ""]);
  expect(stderr).toContain("lockd: interrupted: ended by SIGINT\n");
  expect(stderr).toMatch(
    new RegExp(`\nredriven=${redriven} of 8000; the same command goes on with the rest\n$`),
  );
  expect(redriven).toBeLessThan(dead);
  batchMs = 0;
  const left = dead - redriven;
  const again = await sandbox.run([...words, "-s", url]);
  expect([again.code, again.stdout]).toEqual([0, `redriven=${left}\n`]);
});
