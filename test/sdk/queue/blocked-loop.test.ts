/** A worker thread extends the leases of messages whose handlers block the event loop. */
import { execFile } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { promisify } from "node:util";
import { test } from "vitest";
import { startRealServer } from "../../support/real-server.ts";

const consumer = path.join(import.meta.dirname, "blocking-consumer.ts");

test.concurrent.for(["over HTTP", "inline on disk"])(
  "a handler that blocks the event loop keeps its message, %s",
  async (carrier, { expect, onTestFinished }) => {
    const directory = await mkdtemp(path.join(tmpdir(), "lockd-blocked-"));
    const server = carrier === "over HTTP" ? await startRealServer({ directory }) : undefined;
    onTestFinished(async () => {
      await server?.stop();
      await rm(directory, { recursive: true, force: true });
    });
    const url = server ? `unix://${directory}/lockd.sock` : `disk://${directory}`;
    const { stdout } = await promisify(execFile)(process.execPath, [consumer, url]);
    expect(JSON.parse(stdout)).toEqual({ seen: [1], errors: [] });
  },
);
