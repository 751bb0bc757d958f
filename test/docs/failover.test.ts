/** "Add a standby" of docs/operations/server.md, with a shared directory as its bucket. */
import { copyFileSync, mkdirSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { machinesOf } from "../e2e/machines.ts";
import { until } from "../support/until.ts";

test("clients that follow the recipe keep working when the owner is lost", async (context) => {
  const { a, b, web, old, sandbox } = await machinesOf(context, ["a", "b", "web", "old"]);
  const store = ["--store", `disk://${sandbox.directory}/store?shared=1`];
  const serve = ({ address, url }: typeof a) => [...store, "--listen", address, "--self", url];
  await a.serve("--bootstrap", a.directory, ...serve(a));
  const alone = await old.output("connect", await a.token("--client", "old"));
  expect(alone).toContain(`lockd context set --server ${a.url},STANDBY`);

  await a.output("auth", "new", "server", "--hosts", "127.0.0.1", "--out", "server-b.pem");
  mkdirSync(b.directory);
  copyFileSync(path.join(sandbox.directory, "server-b.pem"), path.join(b.directory, "server.pem"));
  await b.serve(...serve(b));
  const both = `${a.url},${b.url}`;
  const invitation = await a.output("tc", "invite", "--client", "web", "--server", both);
  expect((await web.shell(invitation)).stdout).toContain(`Servers: ${a.url}, ${b.url}.`);

  await a.kill();
  await until(() => web.output("run", "deploy", "--", "true"));

  // The first server comes back as the standby, and the client that names only it is told so.
  await a.serve(...serve(a));
  const refused = await old.run(["acquire", "deploy", "--retries", "0"]);
  expect(refused.stderr).toContain(`next: name the owner too, with --server ${both}`);
  const diagnosis = await old.run(["doctor"]);
  expect(diagnosis.stdout).toContain(`commands name only standbys, and not the owner ${b.url}`);
  expect(diagnosis.code).not.toBe(0);

  const serversOf = async (client: typeof a, name: string) =>
    JSON.parse(await client.output("connect", await a.token("--client", name), "--json")).server;
  expect(await serversOf(old, "old")).toBe(both);
  await old.output("run", "deploy", "--", "true");
  // A renewal keeps the servers that only the client knows.
  await web.output("context", "set", "--server", `${both},${web.url}`);
  expect(await serversOf(web, "web")).toBe(`${both},${web.url}`);
});
