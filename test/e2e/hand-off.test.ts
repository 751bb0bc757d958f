/** The variables that one command exports to a shell for the next command. */
import { afterAll, expect, test } from "vitest";
import { Sandbox } from "./sandbox.ts";

const sandbox = new Sandbox();
afterAll(() => sandbox.remove());

test("the next command reaches the same server, and reads with or without a lease", async () => {
  const server = await sandbox.serve([
    "--store",
    `disk://${sandbox.directory}/far`,
    "--disk-retention=7d",
    "--logstore-compaction=false",
    "--attachment-max=2",
  ]);
  try {
    expect(server.stderr()).toMatch(/"config.no_effect".*"key":"disk-retention"/);
    const far = `-s ${server.url.replace("http://", "")} --disable-mtls=true`;
    const { stdout, stderr, code } = await sandbox.runScript(`
      lockd enqueue jobs -d "-bash: hello" ${far} >/dev/null
      eval "$(lockd dequeue jobs ${far} -o payload)"
      cat payload; echo " \${LOCKD_CLIENT_SERVER:-stays}"
      lockd ack jobs
      eval "$(lockd txn begin ${far})"
      lockd enqueue near x >/dev/null
      lockd enqueue far x --txn-id "$LOCKD_CLIENT_TXN_ID" >/dev/null
      eval "$(lockd acquire a)"
      lockd attachments put --name n -d abc 2>&1 | grep -o "larger than 2"
      lockd update -d '"staged"' >/dev/null
      lockd get b -q
      lockd release >/dev/null 2>&1
      lockd get a -q
      lockd get -q 2>/dev/null || echo "lost $?"
      lockd queue ls --json | grep -o '"queue": .*'`);
    const read = ["larger than 2", "null", '"staged"', "lost 6", '"queue": "far",', ""];
    expect({ code, stderr, stdout }).toEqual({
      code: 0,
      stderr: expect.stringMatching(
        /^note: this enqueue is outside .*\nthe lease was released; this is what is committed\n$/,
      ),
      stdout: ["-bash: hello stays", "acknowledged", ...read].join("\n"),
    });
    const watch = ["watch", "a", "--from-version=0", "--no-wait", ...far.split(" ")];
    expect((await sandbox.run(watch)).stdout).toContain("committed");
  } finally {
    server.child.kill("SIGKILL");
    await server.ended;
  }
});

test("a lease taken --inline stays there although a server is configured", async () => {
  const { stdout, stderr } = await sandbox.runScript(`
    echo 'client: {server: "unix://${sandbox.directory}/none.sock", retries: -1}' >config.yaml
    export LOCKD_CONFIG=config.yaml
    eval "$(lockd acquire --inline)"
    lockd release -o text --log-level=debug --log-output=log
    grep -c "client.mode mode=inline" log`);
  expect(stdout).toBe("released: true\n1\n");
  expect(stderr).toMatch(/^lockd acquire: no key was given, so one was made: [\da-f-]{36}\n$/);
});

test("release --force needs consent, and rolls the holder's transaction back", async () => {
  const { stdout, stderr } = await sandbox.runScript(`
    eval "$(lockd acquire stuck --owner ann --ttl 10m)"
    lockd update -d 1 >/dev/null
    eval "$(lockd acquire second --ttl 10m)"
    lockd get stuck -q
    LOCKD_CLIENT_SHELL= lockd get stuck 2>/dev/null || echo "staged $?"
    lockd release stuck --force || echo "refused $?"
    lockd release stuck --force --yes -o text
    lockd release stuck --force --yes -o text
    lockd get stuck --public -q`);
  expect(stdout).toBe("1\nstaged 6\nrefused 2\nreleased: true\nreleased: false\nnull\n");
  expect(stderr).toMatch(/stuck is held by ann.*say --yes.*nobody holds default\/stuck/s);
});
