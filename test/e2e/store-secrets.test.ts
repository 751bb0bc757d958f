/** A store's credentials are never shown, however they were provided. */
import { existsSync, readFileSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { azureContainer } from "../support/azure-container.ts";
import { Sandbox } from "./sandbox.ts";

test("neither a SAS token nor an account key is printed, logged or listed", async (context) => {
  const azure = await azureContainer(context);
  await azure.client.create();
  const sandbox = new Sandbox();
  context.onTestFinished(() => sandbox.remove());
  const token = azure.token("rwdl");
  const key = azure.keyEnv.LOCKD_AZURE_ACCOUNT_KEY;
  // The longest piece of the signature that no escaping changes.
  const pieces = new URLSearchParams(token).get("sig")?.split(/\W/) ?? [];
  const [signature = ""] = pieces.sort((a, b) => b.length - a.length);
  const url = `${azure.url}&sas=${token}`;
  const store = ["--store", url];
  const env = { LOCKD_STORE: url, LOCKD_AZURE_KEY: key, LOCKD_AZURE_SAS_TOKEN: token };
  const expectNoSecret = (what: string, text: string): void => {
    for (const secret of [signature, key]) expect(text, what).not.toContain(secret);
  };
  const run = async (code: number, ...words: string[]): Promise<string> => {
    const ended = await sandbox.run(words, { env });
    expect(ended.code, `${words[0]}: ${ended.stderr}${ended.stdout}`).toBe(code);
    expectNoSecret(words.join(" "), ended.stdout + ended.stderr);
    return ended.stdout;
  };

  await run(0, "context", "add", "cloud", ...store);
  expect(await run(0, "acquire", "k", "--verbose", ...store)).toContain(`STORE='${azure.url}'`);
  await run(0, "tui", "--once");
  const [shown] = await Promise.all([
    run(0, "config", "show"),
    run(0, "config", "gen", "--stdout"),
    run(0, "context", "list"),
    run(0, "context", "show", "cloud", "--json"),
    run(0, "verify", "store"),
    run(0, "doctor"),
    run(0, "index", "rebuild", "--all", "--dry-run"),
    run(2, "status", "k", url, `--azure-key=${key}`),
    run(2, "status", "k", "--verbose", "-s", url),
  ]);
  expect(shown).toMatch(/^store +azure:.*sas=\*\*\* .*^azure-key +\*\*\* /ms);

  const files = path.join(sandbox.directory, "server");
  const words = ["serve", "--bootstrap", files, "--listen", "127.0.0.1:0", "--log-level", "trace"];
  const server = sandbox.start([...words, ...store, "--azure-key", key]);
  context.onTestFinished(() => void server.child.kill("SIGKILL"));
  await server.waitForStderr('"listening"');
  const commandLine = `/proc/${server.child.pid}/cmdline`;
  if (existsSync(commandLine))
    expectNoSecret("the command line", readFileSync(commandLine, "utf8"));
  server.child.kill("SIGTERM");
  const { stdout, stderr } = await server.ended;
  expectNoSecret("the log", stdout + stderr);
  expectNoSecret("the config file", readFileSync(path.join(files, "config.yaml"), "utf8"));
});
