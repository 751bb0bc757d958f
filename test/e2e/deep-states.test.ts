/** States that are nested as deeply as a state may be, without a server and with one. */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { jsonDepthMax } from "../../src/engine/limits.ts";
import { type RunningProcess, Sandbox } from "./sandbox.ts";

const levels = jsonDepthMax - 2;
const states = {
  arrays: `{"a":${"[".repeat(levels)}{"id":7}${"]".repeat(levels)},"n":1}`,
  objects: `{"a":${'{"a":'.repeat(levels)}{"id":8}${"}".repeat(levels)},"n":1}`,
  order: '{"customer":{"id":7}}',
};

describe.each(["inline", "served"])("%s", (mode) => {
  const sandbox = new Sandbox();
  let server: (RunningProcess & { readonly url: string }) | undefined;
  const run = (words: readonly string[], options: { input?: string; env?: object } = {}) =>
    sandbox.run(words, { ...options, env: { ...options.env, LOCKD_CLIENT_SERVER: server?.url } });
  const change = (key: string, words: readonly string[], input = "") =>
    run(["run", key, "--", ...sandbox.command.split(" "), ...words], { input });

  beforeAll(async () => {
    if (mode === "served") server = await sandbox.serve(["--drain-grace", "0s"]);
    await run(["namespace", "set", "query", "--fallback", "scan"]);
    for (const [key, state] of Object.entries(states)) await change(key, ["update"], state);
  });

  afterAll(async () => {
    server?.child.kill("SIGTERM");
    await server?.ended;
    sandbox.remove();
  });

  test.each(["scan", "index"])("the %s engine searches and returns them", async (engine) => {
    const query = async (...words: string[]): Promise<string> =>
      (await run(["query", ...words, "--engine", engine, "--refresh", "wait_for"])).stdout;
    expect(await query("/.../id=7")).toBe('["arrays","order"]\n');
    expect(await query("not.exists{/**/.../id}")).toBe("[]\n");
    expect(await query("/.../n=1", "-d")).toBe(`${states.arrays}\n${states.objects}\n`);
  });

  test("mutate reaches the deepest level, and get prints it in linear size", async () => {
    expect((await change("objects", ["mutate", "/.../id++"])).code).toBe(0);
    const { stdout } = await run(["get", "objects", "--public"]);
    expect(stdout.length).toBeLessThan(500 * jsonDepthMax);
    expect(stdout.replace(/\s/g, "")).toBe(states.objects.replace("8", "9"));
  });

  test("get --type yaml names the depth as the cause of its refusal", async () => {
    const { code, stderr } = await run(["get", "arrays", "--public", "--type", "yaml"]);
    expect([code, stderr]).toEqual([2, expect.stringContaining("nested too deeply for YAML")]);
  });
});
