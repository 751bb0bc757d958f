import { writeFileSync } from "node:fs";
import { afterAll, expect, test } from "vitest";
import { Sandbox } from "./sandbox.ts";

const sandbox = new Sandbox();
afterAll(() => sandbox.remove());

const config = `${sandbox.directory}/prod.yaml`;
writeFileSync(config, "default-namespace: prod\n");

async function warningsOf(command: string, env = {}): Promise<number> {
  const options = { env: { LOCKD_CONFIG: config, ...env } };
  const { code, stderr } = await sandbox.run(command.split(" "), options);
  expect(code, stderr).toBe(0);
  return stderr.match(/^warning: .*default-namespace.*LOCKD_CLIENT_NAMESPACE/gm)?.length ?? 0;
}

test.each([
  ["acquire a", {}, 1],
  ["acquire b --json", {}, 1],
  [`run c -- ${sandbox.command} get`, {}, 1],
  ["enqueue q x", {}, 1],
  ["ls", { LOCKD_CONFIG: "", LOCKD_DEFAULT_NAMESPACE: "prod" }, 1],
  ["ls", { LOCKD_QUEUE_NAMESPACE: "prod" }, 1],
  ["ls", { LOCKD_DEFAULT_NAMESPACE: "Default" }, 0],
  ["ls", { LOCKD_CLIENT_NAMESPACE: "prod" }, 0],
  ["ls -n default", {}, 0],
  ["enqueue q x", { LOCKD_QUEUE_NAMESPACE: "prod" }, 0],
  ["queue ls", {}, 0],
  ["queue ls q", {}, 1],
  ["top --once", {}, 0],
  ["txn begin", {}, 0],
])("without a server, %s with %o gives %i warnings", async (command, env, count) => {
  expect(await warningsOf(command, env)).toBe(count);
});

test("with --print-meta, the warning is a part of the JSON on stderr", async () => {
  await warningsOf("enqueue q x");
  const env = { LOCKD_CONFIG: config };
  const { stderr } = await sandbox.run(["query", "", "--print-meta"], { env });
  expect(JSON.parse(stderr).warnings).toEqual([expect.stringContaining("default-namespace")]);
});

test.each([
  ["prod", true],
  ["default", false],
])("a server with %s warns: %s; a command through it does not", async (name, warns) => {
  const server = await sandbox.serve(["--default-namespace", name]);
  try {
    expect(server.stderr().includes("config.default_namespace")).toBe(warns);
    expect(await warningsOf("ls")).toBe(0);
  } finally {
    server.child.kill();
    await server.ended;
  }
});
