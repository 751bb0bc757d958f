/** Scripts find out when a lease, an input or a transaction is not what they assume. */
import { writeFileSync } from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Place } from "./lockd-process.ts";

let place: Place;
beforeAll(() => {
  place = new Place();
});
afterAll(() => place.remove());

async function committed(key: string): Promise<string> {
  const { stdout } = await place.run(["get", key, "--public", "-q"]);
  return stdout.replaceAll(/\s/g, "");
}

describe("the eval of a command that fails", () => {
  test("fails as the command does", async () => {
    await place.acquire(["held"]);
    const words = ["held --block nowait", "held --ttl nonsense"];
    const script = words.map((word) => `eval "$(lockd acquire ${word})"; echo "$?"`).join("\n");
    const { stdout } = await place.runScript(`set +e\n${script}`);
    expect(stdout).toBe("5\n2\n");
    const ended = await place.runScript('eval "$(lockd acquire held --block nowait)"; echo on');
    expect(ended).toMatchObject({ code: 5, stdout: "" });
  });

  test("also when it is ended by a signal while it waits", async () => {
    await place.acquire(["waited"]);
    const started = place.start(["acquire", "waited", "--block", "5m", "--verbose"]);
    await started.says("client.mode");
    started.child.kill("SIGTERM");
    expect(await started.ended).toMatchObject({ code: 143, stdout: "(exit 143)\n" });
  });

  test("programs that read JSON are not disturbed", async () => {
    await place.acquire(["json"]);
    const ended = await place.run(["acquire", "json", "--block", "nowait", "--json"]);
    expect(ended).toMatchObject({ code: 5, stdout: "" });
  });
});

describe("release", () => {
  test("fails when the lease had ended and changes are lost with it", async () => {
    const env = await place.acquire(["late"]);
    expect((await place.run(["update"], { env, input: '{"n":1}' })).code).toBe(0);
    await place.run(["keepalive", "--ttl", "1s"], { env });
    // Expiry is rounded up to a whole second.
    await new Promise((resolve) => setTimeout(resolve, 2_100));
    const ended = await place.run(["release"], { env });
    expect(ended).toMatchObject({ code: 6, stderr: expect.stringContaining("lease_required") });
    expect(JSON.parse(ended.stdout)).toEqual({ released: true, lost: true });
    // The shell's next acquire starts a new transaction.
    const next = { ...env, ...(await place.run(["acquire", "late"], { env }).then(exported)) };
    expect((await place.run(["update"], { env: next, input: '{"n":2}' })).code).toBe(0);
    expect((await place.run(["release"], { env: next })).code).toBe(0);
    expect(await committed("late")).toBe('{"n":2}');
  });

  test("notes that the lease was gone when no changes were lost", async () => {
    const env = await place.acquire(["twice"]);
    expect((await place.run(["release"], { env })).stderr).toBe("");
    const again = await place.run(["release"], { env });
    expect(again).toMatchObject({ code: 0, stderr: expect.stringContaining("not held") });
  });

  test("names the other keys that it releases", async () => {
    const first = await place.acquire(["one"]);
    const joined = await place.run(["acquire", "two", "--ttl", "10m"], { env: first });
    const second = { ...first, ...exported(joined) };
    for (const env of [first, second]) await place.run(["update"], { env, input: "1" });
    const ended = await place.run(["release"], { env: second });
    expect(ended.stderr).toContain("default:one");
    expect(JSON.parse(ended.stdout)).toEqual({
      released: true,
      also: [{ namespace: "default", key: "one" }],
    });
  });
});

test("txn commit names the committed keys, or says that there were none", async () => {
  const env = await place.acquire(["decided"]);
  await place.run(["update"], { env, input: "1" });
  expect((await place.run(["txn", "commit"], { env })).stderr).toContain("default:decided");
  const nothing = await place.run(["txn", "commit", "000000000000000000v0"]);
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
    const env = await place.acquire([key]);
    await place.run(["update"], { env, input: '{"n":"kept"}' });
    const script = ["/bin/sh", "-c", `false | lockd ${words.join(" ")}`];
    const ended = await place.runProgram(script, { env: { ...env, ...place.named() } });
    expect([ended.code, ended.stderr]).toEqual([2, expect.stringMatching(/empty|nothing came/)]);
    await place.run(["release"], { env });
    expect(await committed(key)).toBe('{"n":"kept"}');
    expect((await place.run(["attachments", "list", key, "--public"])).stdout).not.toContain('"a"');
  });

  test("edit and fence check leave the existing content alone", async () => {
    expect(await place.run(["edit", "/n=1"], { input: "" })).toMatchObject({ code: 2, stdout: "" });
    const guarded = path.join(place.directory, "guarded");
    writeFileSync(guarded, "kept");
    const words = ["fence", "check", "--file", guarded, "--token", "1", "--replace", "-"];
    expect((await place.run(words, { input: "" })).code).toBe(2);
  });

  test("an empty file that is named is attached", async () => {
    const env = await place.acquire(["named"]);
    writeFileSync(path.join(place.directory, "empty"), "");
    const words = ["attachments", "put", "--name", "a", "-f", "empty"];
    expect((await place.run(words, { env })).code).toBe(0);
  });
});

function exported({ stdout }: { readonly stdout: string }): NodeJS.ProcessEnv {
  const pairs = [...stdout.matchAll(/^export ([A-Z_]+)="(.*)"$/gm)];
  return Object.fromEntries(pairs.map(([, name = "", value]) => [name, value]));
}
