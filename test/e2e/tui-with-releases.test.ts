/** The dashboard beside the servers of all releases, which refuse unknown fields in a packet. */
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { needsProgram } from "../support/needs.ts";
import { checkoutOf, releases } from "../support/releases.ts";
import { Terminal } from "../tui/support/tmux.ts";
import { Sandbox } from "./sandbox.ts";

const program = path.join(import.meta.dirname, "../../bin/lockd.js");

test.for(releases)("it shows a staged key and a queue's page of %s", async (release, context) => {
  needsProgram("tmux", context);
  const old = [process.execPath, path.join(await checkoutOf(release), "bin/lockd.js")];
  const sandbox = new Sandbox();
  const flags = ["--store=mem://", "--listen=127.0.0.1:0", "--disable-mtls", "--drain-grace=0s"];
  const server = sandbox.startProgram([...old, "serve", ...flags]);
  onTestFinished(async () => {
    server.child.kill();
    await server.ended;
    sandbox.remove();
  });
  await server.waitForStderr('"address":"http:');
  const url = /"address":"(http:[^"]+)"/.exec(server.stderr())?.[1] ?? "";
  await sandbox.runScript(`lockd enqueue mail hello -s ${url}
    eval "$(lockd acquire report --owner anna --ttl 10m -s ${url})" && lockd update -d 1`);
  const env = `LOCKD_CONFIG_DIR=${sandbox.directory}`;
  const command = `${env} ${process.execPath} ${program} tui -s ${url}`;
  const terminal = new Terminal(command, { columns: 80, rows: 24 });
  onTestFinished(() => terminal.close());
  await terminal.shows("live");
  terminal.press("4");
  expect(await terminal.shows("[4 txns]")).toMatch(/pending +report +anna/);
  terminal.press("3", "Enter");
  await terminal.shows("backlog 1", "ready, 5 bytes");
});
