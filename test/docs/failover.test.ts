/** "Add a standby" of docs/operations/server.md runs as printed, on test hosts with PostgreSQL. */
import { expect, test } from "vitest";
import { servePostgres } from "../support/host-services.ts";
import { type Host, hostsOf } from "../support/hosts.ts";
import { until } from "../support/until.ts";
import { commandsOf, deployScript, recipe, recipes } from "./recipe.ts";

const [forServers, forClients = ""] = recipes("operations/server.md", "Add a standby");
const servers = commandsOf(forServers, ["configure", "serveA", "issue", "serveB"]);
const clients = commandsOf(forClients, ["invite", "nameBoth", "status", "deploy"]);
const [urlA, urlB] = ["https://locks-a:9341", "https://locks-b:9341"];
const both = `${urlA},${urlB}`;

test("clients that follow the recipe keep working when the owner is lost", async (context) => {
  const hosts = await hostsOf(context, ["locks-a", "locks-b", "web-1", "early", "old", "db"]);
  const { "locks-a": a, "locks-b": b, "web-1": web, early, old, db } = hosts;
  const store = [await servePostgres(context, db), "export LOCKD_STORE=postgres://app@db/shop"];
  for (const server of [a, b]) server.profile.push(...store, servers.configure);
  for (const client of [web, early, old]) client.write("deploy.sh", deployScript);
  const connect = async (client: Host, name: string, flags = ""): Promise<string> => {
    const invitation = await a.output(`lockd tc invite --client ${name}`);
    return await client.output(`${invitation.trim()} ${flags}`);
  };

  await a.serve(servers.serveA);
  expect(await connect(old, "old")).toContain(`lockd context set --server ${urlA},STANDBY`);
  await connect(early, "early");

  await a.output(servers.issue);
  b.write("/etc/lockd/server.pem", a.read("server-b.pem"));
  b.write("/etc/lockd/client.pem", a.read("/etc/lockd/client.pem"));
  await b.serve(servers.serveB);
  expect(await web.output(await a.output(clients.invite))).toContain(`Servers: ${urlA}, ${urlB}.`);
  await early.output(clients.nameBoth);
  for (const host of [web, b]) expect(await host.output(clients.status)).toContain(urlA);
  await web.output(recipe("operations/upgrading.md"));
  await b.output("lockd doctor");

  await a.stopServer("KILL");
  expect(await until(() => web.output(clients.deploy))).toBe("deployed\n");
  expect(await early.output(clients.deploy)).toBe("deployed\n");
  expect(await b.output(clients.status)).toContain(urlB);
  await b.output("lockd doctor");

  // The first server comes back as the standby, and the client that names only it is told so.
  await a.serve(servers.serveA);
  const refused = await old.run("lockd acquire deploy --retries 0");
  expect(refused.stderr).toContain(`next: name the owner too, with --server ${both}`);
  const diagnosis = await old.run("lockd doctor");
  expect(diagnosis.stdout).toContain(`commands name only standbys, and not the owner ${urlB}`);
  expect(diagnosis.code).not.toBe(0);

  expect(JSON.parse(await connect(old, "old", "--json")).server).toBe(both);
  await old.output(clients.deploy);
  // A renewal keeps the servers that only the client knows.
  const three = `${both},https://web-1:9341`;
  await web.output(`lockd context set --server ${three}`);
  expect(JSON.parse(await connect(web, "web-1", "--json")).server).toBe(three);
});
