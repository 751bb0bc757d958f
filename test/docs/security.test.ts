/** The recipes for a server with certificates and its remote clients run on test hosts. */
import { expect, test } from "vitest";
import { issueLeaf } from "../../src/security/issue.ts";
import { authority } from "../support/certificates.ts";
import { hostsOf } from "../support/hosts.ts";
import { commandsOf, recipe } from "./recipe.ts";
import { secureServer, serveAndConnect } from "./secure-server.ts";

const backupScript = "#!/bin/sh\necho saved\n";

test("an invited machine uses and monitors the server", async (context) => {
  const { locks, client, other } = await hostsOf(context, ["locks", "client", "other"]);
  await serveAndConnect({ locks, client });
  client.write("backup.sh", backupScript);
  expect(await client.output(secureServer.backUp)).toBe("saved\n");

  other.write("client.pem", locks.read("/etc/lockd/client.pem"));
  const status = await other.output("lockd status backup -s locks -b client.pem --json");
  expect(JSON.parse(status)).toMatchObject({ fencing_token: 1 });

  const checks = commandsOf(recipe("operations/monitoring.md"), ["doctor", "server", "queue"]);
  expect(await client.output(checks.doctor)).toMatch(/^ok +server version +locks has/m);
  // The verdict depends on the machine's load, but only a server that responds has a latency.
  expect((await client.run(checks.server)).stdout).toMatch(/\| .*latency=[\d.]+ms;100;1000/);
  expect(await client.output(checks.queue)).toContain("OK");
});

test("server and client use the files of another CA", async (context) => {
  const { locks, client } = await hostsOf(context, ["locks", "client"]);
  const ca = await authority("example.org");
  for (const { host, directory, name } of [
    { host: locks, directory: "/tls", name: "locks" },
    { host: client, directory: ".", name: "backups" },
  ]) {
    const { certificate, key } = await issueLeaf(ca, {
      commonName: name,
      nowMs: Date.now(),
      validForMs: 3_600_000,
      keyType: "p256",
      usages: ["serverAuth", "clientAuth"],
      hosts: [`${name}.example.org`],
      uris: [`spiffe://example.org/${name}`],
    });
    host.write(`${directory}/tls.crt`, String(certificate));
    host.write(`${directory}/tls.key`, key.export({ type: "pkcs8", format: "pem" }));
    host.write(`${directory}/ca.crt`, String(ca.certificate));
  }
  const [serve = "", backUp = ""] = recipe("operations/security.md", "Your own CA").split("\n\n");
  await locks.serve(serve);
  client.write("backup.sh", backupScript);
  expect(await client.output(backUp)).toBe("saved\n");
});
