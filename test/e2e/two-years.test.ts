/** Two years pass for two islands and a worker. `faketime` shifts every clock, OpenSSL's too. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, test } from "vitest";
import { readClient } from "../../src/security/bundle-file.ts";
import { needsProgram } from "../support/needs.ts";
import { until } from "../support/until.ts";
import { machinesOf } from "./machines.ts";

const dayMs = 24 * 3_600_000;

test("nobody touches a certificate for two years", { timeout: 600_000 }, async (context) => {
  needsProgram("faketime", context);
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-clock-"));
  context.onTestFinished(() => rmSync(directory, { recursive: true }));
  const offset = path.join(directory, "offset");
  let shifted = { hours: 0, atMs: 0, times: 0 };
  const shiftTo = (hours: number): void => {
    shifted = { hours, atMs: Date.now(), times: shifted.times + 1 };
    writeFileSync(`${offset}.new`, `+${hours}h\n`);
    renameSync(`${offset}.new`, offset);
  };
  shiftTo(0);
  const library = execFileSync("faketime", ["-m", "now", "printenv", "LD_PRELOAD"]);
  const { eu, us, pc, sandbox } = await machinesOf(context, ["eu", "us", "pc"], {
    LD_PRELOAD: String(library).trim(),
    FAKETIME_TIMESTAMP_FILE: offset,
    FAKETIME_CACHE_DURATION: "1",
    NO_FAKE_STAT: "1",
  });
  await eu.setUp("init", "eu");
  await us.setUp("join", await eu.token("us"));
  await pc.output("connect", await eu.token("--client", "worker"));
  const done = path.join(directory, "done");
  const work = ["work", "jobs", "--island", "us", "--", "sh", "-c", `cat >>${done}`];
  const worker = sandbox.start(work, { env: { ...pc.env, TMPDIR: sandbox.directory } });
  context.onTestFinished(() => void worker.child.kill("SIGKILL"));
  const bundles = [
    ...[eu, us].map((one) => path.join(one.directory, "server.pem")),
    path.join(pc.directory, "client.pem"),
  ];

  // Each step ends in the last third of a certificate's life, and after that of the one before.
  for (const day of [0, 250, 500, 750]) {
    shiftTo(day * 24);
    const endMs = Date.now() + (day + 364) * dayMs;
    await until(() => {
      if (bundles.every((file) => readClient(file).leaf.validToDate.getTime() > endMs)) return true;
      // The processes see a shift up to a second apart, so an attempt may have to be repeated.
      if (Date.now() - shifted.atMs > 4_000) shiftTo(shifted.hours + 2);
      return false;
    });
    await until(() => us.output("enqueue", "jobs", "-d", `day ${day};`));
    await until(() => expect(readFileSync(done, "utf8")).toContain(`day ${day};`));
    // The next shift would end the lease of a job that is not acknowledged yet.
    await until(async () => expect(await us.output("queue", "ls", "--json")).not.toContain("jobs"));
  }
  await until(async () => expect((await us.run(["check", "islands"])).stdout).toMatch(/members=2/));
  expect([worker.child.exitCode, worker.stderr()]).toEqual([
    null,
    expect.not.stringMatching(/expir/),
  ]);
  const listed = JSON.parse(await us.output("auth", "clients", "--json"));
  expect(listed).toMatchObject([{ name: "worker", state: "valid", rights: "default=rw" }]);
  // An issuer that has yet to see a shift issues a certificate which is due again at the next one.
  expect(listed[0].serials.length).toBeGreaterThanOrEqual(4);
  expect(listed[0].serials.length).toBeLessThanOrEqual(shifted.times);
});
