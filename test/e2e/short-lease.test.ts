/** Every command that takes a lease says when the store has cut it, and the limit can be raised. */
import { writeFileSync } from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Sandbox } from "./sandbox.ts";

let sandbox: Sandbox;
beforeAll(() => {
  sandbox = new Sandbox();
});
afterAll(() => sandbox.remove());

const scripts = {
  acquire: "lockd acquire $N --ttl 2h --quiet --json",
  keepalive: 'eval "$(lockd acquire $N --ttl 10m)"; lockd keepalive --ttl 2h',
  run: "lockd run $N --ttl 2h -- true",
  nested: "lockd run $N --ttl 10m -- lockd acquire $N/inner --ttl 2h",
  enqueue: "lockd enqueue $N x --visibility 2h",
  dequeue: "lockd enqueue $N x; lockd dequeue $N --visibility 2h -o payload-$N",
  subscribe: "lockd enqueue $N x; lockd subscribe $N --visibility 2h --max 1",
  work: "lockd enqueue $N x; lockd enqueue $N y; lockd work $N --visibility 2h --max 2 -- true",
};

async function stderrOf(script: string, env: object): Promise<string> {
  const { code, stderr } = await sandbox.runProgram(["/bin/sh", "-ec", script], {
    env: { ...sandbox.pathEnv(), ...env },
  });
  expect([code, stderr]).toEqual([0, expect.anything()]);
  return stderr;
}

describe.each(Object.entries(scripts))("%s", (name, script) => {
  test("warns once at the default limit, and not with LOCKD_MAX_TTL", async () => {
    const warned = await stderrOf(script, { N: `cut-${name}` });
    expect(warned).toMatch(/^.*(about|cut to) (29|30)m.*LOCKD_MAX_TTL.*\n$/);
    expect(await stderrOf(script, { N: `whole-${name}`, LOCKD_MAX_TTL: "2h" })).toBe("");
  });
});

test("max-ttl of the config file counts without a server; a server's own limit wins", async () => {
  const config = path.join(sandbox.directory, "long.yaml");
  writeFileSync(config, "max-ttl: 3h\n");
  expect(await stderrOf(scripts.acquire, { N: "file", LOCKD_CONFIG: config })).toBe("");
  const server = await sandbox.serve(["--drain-grace", "0s", "--max-ttl", "1h"]);
  try {
    const env = { N: "served", LOCKD_CONFIG: config, LOCKD_CLIENT_SERVER: server.url };
    expect(await stderrOf(scripts.acquire, env)).toContain("about 1h 00m, not 2h 00m");
  } finally {
    server.child.kill("SIGTERM");
    await server.ended;
  }
});
