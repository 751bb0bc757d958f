import path from "node:path";
import { expect, type TestContext } from "vitest";
import { freshDatabase, postgresPassword } from "../support/postgres.ts";
import { Sandbox } from "./sandbox.ts";

/** `run` fails on another exit code, and if the password is printed. */
export async function sandboxWithDatabase(context: TestContext) {
  const database = await freshDatabase(context);
  const sandbox = new Sandbox();
  context.onTestFinished(() => sandbox.remove());
  sandbox.env.LOCKD_CACHE_DIR = path.join(sandbox.directory, "cache");
  const run = async (code: number, words: readonly string[], env: object = {}) => {
    const ended = await sandbox.run(words, { env });
    const output = ended.stdout + ended.stderr;
    expect(ended.code, `${words[0]}: ${output}`).toBe(code);
    expect(output, words.join(" ")).not.toContain(postgresPassword);
    return output;
  };
  const serve = async (words: readonly string[], env: object = {}) => {
    const server = sandbox.start(["serve", "--listen", "127.0.0.1:0", ...words], { env });
    context.onTestFinished(() => void server.child.kill("SIGKILL"));
    await server.waitForStderr('"listening"');
    return server;
  };
  return { database, sandbox, run, serve };
}
