/** Scripts find out when a lease, an input or a transaction is not what they assume. */
import { writeFileSync } from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Sandbox } from "./sandbox.ts";

let sandbox: Sandbox;
beforeAll(() => {
  sandbox = new Sandbox();
});
afterAll(() => sandbox.remove());

async function committed(key: string): Promise<string> {
  const { stdout } = await sandbox.run(["get", key, "--public", "-q"]);
  return stdout.replaceAll(/\s/g, "");
}

describe("the eval of a command that fails", () => {
  test("fails as the command does", async () => {
    await sandbox.acquire(["held"]);
    const words = ["held --block nowait", "held --ttl nonsense"];
    const script = words.map((word) => `eval "$(lockd acquire ${word})"; echo "$?"`).join("\n");
    const { stdout } = await sandbox.runScript(`set +e\n${script}`);
    expect(stdout).toBe("5\n2\n");
    const ended = await sandbox.runScript('eval "$(lockd acquire held --block nowait)"; echo on');
    expect(ended).toMatchObject({ code: 5, stdout: "" });
  });

  test("also when it is ended by a signal while it waits", async () => {
    await sandbox.acquire(["waited"]);
    const started = sandbox.start(["acquire", "waited", "--block", "5m", "--verbose"]);
    await started.waitForStderr("client.mode");
    started.child.kill("SIGTERM");
    expect(await started.ended).toMatchObject({ code: 143, stdout: "(exit 143)\n" });
  });

  test("programs that read JSON are not disturbed", async () => {
    await sandbox.acquire(["json"]);
    const ended = await sandbox.run(["acquire", "json", "--block", "nowait", "--json"]);
    expect(ended).toMatchObject({ code: 5, stdout: "" });
  });
});

describe("release", () => {
  test("fails when the lease had ended and changes are lost with it", async () => {
    const env = await sandbox.acquire(["late"]);
    expect((await sandbox.run(["update"], { env, input: '{"n":1}' })).code).toBe(0);
    await sandbox.run(["keepalive", "--ttl", "1s"], { env });
    // Expiry is rounded up to a whole second.
    await new Promise((resolve) => setTimeout(resolve, 2_100));
    const ended = await sandbox.run(["release"], { env });
    expect(ended).toMatchObject({ code: 6, stderr: expect.stringContaining("lease_required") });
    expect(JSON.parse(ended.stdout)).toEqual({ released: true, lost: true });
    // The shell's next acquire starts a new transaction.
    const next = { ...env, ...(await sandbox.run(["acquire", "late"], { env }).then(exported)) };
    expect((await sandbox.run(["update"], { env: next, input: '{"n":2}' })).code).toBe(0);
    expect((await sandbox.run(["release"], { env: next })).code).toBe(0);
    expect(await committed("late")).toBe('{"n":2}');
  });

  test("notes that the lease was gone when no changes were lost", async () => {
    const env = await sandbox.acquire(["twice"]);
    expect((await sandbox.run(["release"], { env })).stderr).toBe("");
    const again = await sandbox.run(["release"], { env });
    expect(again).toMatchObject({ code: 0, stderr: expect.stringContaining("not held") });
  });

  test("names the other keys that it releases", async () => {
    const first = await sandbox.acquire(["one"]);
    const joined = await sandbox.run(["acquire", "two", "--ttl", "10m"], { env: first });
    const second = { ...first, ...exported(joined) };
    for (const env of [first, second]) await sandbox.run(["update"], { env, input: "1" });
    const ended = await sandbox.run(["release"], { env: second });
    expect(ended.stderr).toContain("default:one");
    expect(JSON.parse(ended.stdout)).toEqual({
      released: true,
      also: [{ namespace: "default", key: "one" }],
    });
  });
});

test("txn commit names the committed keys, or says that there were none", async () => {
  const env = await sandbox.acquire(["decided"]);
  await sandbox.run(["update"], { env, input: "1" });
  expect((await sandbox.run(["txn", "commit"], { env })).stderr).toContain("default:decided");
  const nothing = await sandbox.run(["txn", "commit", "000000000000000000v0"]);
  expect(nothing).toMatchObject({ code: 0, stderr: expect.stringContaining("nothing") });
});

describe("empty standard input is rejected", () => {
  test.each([
    ["update"],
    ["update", "--type", "yaml"],
    ["attachments", "put", "--name", "a", "-f", "-"],
    ["set", "textfile:/n=/dev/stdin"],
  ])("%s", async (...words) => {
    const key = `input/${words.join("-").replaceAll(/[^a-z-]/g, "")}`;
    const env = await sandbox.acquire([key]);
    await sandbox.run(["update"], { env, input: '{"n":"kept"}' });
    const script = ["/bin/sh", "-c", `false | lockd ${words.join(" ")}`];
    const ended = await sandbox.runProgram(script, { env: { ...env, ...sandbox.pathEnv() } });
    expect([ended.code, ended.stderr]).toEqual([2, expect.stringMatching(/empty|nothing came/)]);
    await sandbox.run(["release"], { env });
    expect(await committed(key)).toBe('{"n":"kept"}');
    expect((await sandbox.run(["attachments", "list", key, "--public"])).stdout).not.toContain(
      '"a"',
    );
  });

  test("edit and fence check leave the existing content alone", async () => {
    expect(await sandbox.run(["edit", "/n=1"], { input: "" })).toMatchObject({
      code: 2,
      stdout: "",
    });
    const guarded = path.join(sandbox.directory, "guarded");
    writeFileSync(guarded, "kept");
    const words = ["fence", "check", "--file", guarded, "--token", "1", "--replace", "-"];
    expect((await sandbox.run(words, { input: "" })).code).toBe(2);
  });

  test("an empty file that is named is attached", async () => {
    const env = await sandbox.acquire(["named"]);
    writeFileSync(path.join(sandbox.directory, "empty"), "");
    const words = ["attachments", "put", "--name", "a", "-f", "empty"];
    expect((await sandbox.run(words, { env })).code).toBe(0);
  });
});

function exported({ stdout }: { readonly stdout: string }): NodeJS.ProcessEnv {
  const pairs = [...stdout.matchAll(/^export ([A-Z_]+)="(.*)"$/gm)];
  return Object.fromEntries(pairs.map(([, name = "", value]) => [name, value]));
}
