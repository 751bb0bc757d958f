/** A command's deadline must hold however long it takes to list processes. */
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { psEntry } from "../../src/runner/process/ps.ts";
import { until } from "../support/until.ts";
import {
  expectNoOverlap,
  heartbeatsIn,
  installHeartbeat,
  waitForHeartbeats,
} from "./heartbeats.ts";
import { Sandbox } from "./sandbox.ts";
import { withoutProc } from "./without-proc.ts";

test.concurrent.for([
  { signal: "SIGKILL", count: 3 },
  { signal: "SIGSTOP", count: 2 },
] as const)(
  "after $signal of a worker with $count commands, none outlives its message while ps hangs",
  async ({ signal, count }, context) => {
    const sandbox = new Sandbox();
    context.onTestFinished(() => sandbox.remove());
    installHeartbeat(sandbox);
    // Without a server, a worker might be paused while it has locked the store.
    const { url, child, ended } = await sandbox.serve();
    context.onTestFinished(async () => {
      child.kill();
      await ended;
    });
    const stall = path.join(sandbox.directory, "stall");
    const files = Array.from({ length: count }, (_, at) => path.join(sandbox.directory, `b${at}`));
    for (const file of files) await sandbox.run(["enqueue", "jobs", "-s", url, "-d", file]);
    const counts = [`--max=${count}`, `--concurrency=${count}`];
    const work = ["work", "jobs", "-s", url, "--visibility=12s", ...counts, "--", "sh", "-c"];
    const script = 'file=$(cat); echo $$ >"$file.pid"; exec ./beat.sh "$file"';
    const env = { NODE_OPTIONS: withoutProc, TEST_PS_STALL: stall };
    const first = sandbox.start([...work, script], { env });
    for (const file of files) await waitForHeartbeats(file);

    writeFileSync(stall, "");
    first.child.kill(signal);
    await sandbox.run([...work, 'exec ./beat.sh "$(cat)" 5']);
    rmSync(stall);
    first.child.kill("SIGCONT");

    for (const file of files) {
      const pid = Number(readFileSync(`${file}.pid`, "utf8"));
      await until(() => expect(psEntry(pid)?.zombie).not.toBe(false));
      expectNoOverlap(heartbeatsIn(file), 2);
    }
    await first.ended;
  },
);
