/** What one command leaves in a shell for the next. */
import { afterAll, expect, test } from "vitest";
import { Place } from "./lockd-process.ts";

const place = new Place();
afterAll(() => place.remove());

test("the next command reaches the same server, and reads with or without a lease", async () => {
  const server = await place.serve([
    "--store",
    `disk://${place.directory}/far`,
    "--disk-retention=7d",
    "--logstore-compaction=false",
  ]);
  try {
    expect(server.stderr()).toMatch(/"config.no_effect".*"key":"disk-retention"/);
    const far = `-s ${server.url.replace("http://", "")} --disable-mtls=true`;
    const { stdout, stderr, code } = await place.runScript(`
      lockd enqueue jobs -d "-bash: hello" ${far} >/dev/null
      eval "$(lockd dequeue jobs ${far} -o payload)"
      cat payload; echo " \${LOCKD_CLIENT_SERVER:-stays}"
      lockd ack jobs
      eval "$(lockd txn begin ${far})"
      eval "$(lockd acquire a)"
      lockd update -d '"staged"' >/dev/null
      lockd get b -q
      lockd release >/dev/null
      lockd get a -q
      lockd get -q 2>/dev/null || echo "lost $?"`);
    const lines = ["-bash: hello stays", "acknowledged", "null", '"staged"', "lost 6", ""];
    expect({ code, stderr, stdout }).toEqual({ code: 0, stderr: "", stdout: lines.join("\n") });
    const watch = ["watch", "a", "--from-version=0", "--no-wait", ...far.split(" ")];
    expect((await place.run(watch)).stdout).toContain("committed");
  } finally {
    server.child.kill("SIGKILL");
    await server.ended;
  }
});

test("a lease taken --inline stays there although a server is configured", async () => {
  const { stdout, stderr } = await place.runScript(`
    echo 'client: {server: "unix://${place.directory}/none.sock", retries: -1}' >config.yaml
    export LOCKD_CONFIG=config.yaml
    eval "$(lockd acquire --inline)"
    lockd release -o text --log-level=debug --log-output=log
    grep -c "client.mode mode=inline" log`);
  expect(stdout).toBe("released: true\n1\n");
  expect(stderr).toMatch(/^lockd acquire: no key was given, so one was made: [\da-f-]{36}\n$/);
});
