/** What servers say about a path or a name that means something else on each machine. */
import { expect, test } from "vitest";
import { type Host, hostsOf } from "../support/hosts.ts";
import { until } from "../support/until.ts";

test("tc join warns of a witness that is not shared, also on a standby", async (context) => {
  const { eu, us, standby } = await hostsOf(context, ["eu", "us", "standby"]);
  const witness = "disk:///root/witness";
  const join = async (host: Host, invitation: string, flags = "") => {
    const command = (await eu.output(`lockd tc invite ${invitation}`)).trim();
    const server = host.startServer(`${command} --store 'disk:///mnt/shared/us?shared=1' ${flags}`);
    await until(() => expect(server.stdout()).toContain("Joined"));
    return server;
  };
  await eu.output(`lockd tc init eu --no-serve --witness ${witness}`);
  await eu.serve("lockd serve");

  const report = (await join(us, "us")).stdout();
  expect(report).toContain("Joined. Voters: eu, us, witness.");
  expect(report).not.toContain("may fail");
  expect(report).toContain(`cannot use the witness ${witness}`);

  standby.write("us.key", us.read(".lockd/server.pem"));
  const { ended } = await join(standby, "us --standby", "--storage-key us.key");
  await standby.stopServer("KILL");
  expect((await ended).stderr).toContain(`warning: the witness ${witness} is empty here`);
});

test("a server warns if the name in --listen is a loopback address", async (context) => {
  const { eu } = await hostsOf(context, ["eu"]);
  const server = eu.startServer("lockd tc init eu --listen eu:9341");
  await until(() => expect(server.stdout()).toContain("Island eu serves"));
  await eu.stopServer("TERM");
  expect((await server.ended).stderr).toContain("eu resolves to a loopback address here");
});

test("only a restart replaces a claim, not a server on a host of the same name", async (context) => {
  const { one, twin } = await hostsOf(context, ["one", "twin"], { hostName: () => "locks" });
  const serve = async (host: Host, awaited: string) => {
    const flags = "--listen :9341 --disable-mtls --ha single";
    const server = host.startServer(`lockd serve --store 'disk:///mnt/shared/s?shared=1' ${flags}`);
    await server.waitForStderr(awaited);
    return server.stderr();
  };
  // As with two containers on separate networks, only the network namespace tells them apart.
  await one.output("cat /proc/sys/kernel/random/boot_id >/mnt/shared/boot_id");
  await twin.output("cat /mnt/shared/boot_id >/proc/sys/kernel/random/boot_id");
  await twin.output(`ip address flush dev eth0; ip address add ${one.address}/24 dev eth0`);
  await serve(one, '"active":true');
  expect(await serve(twin, "its own --self")).not.toContain('"active":true');

  await one.stopServer("KILL");
  expect(await serve(one, '"active":')).toContain('"active":true');

  // Two machines can have the same namespace id, and then only the boot id differs.
  await one.stopServer("KILL");
  await one.output("cat /proc/sys/kernel/random/uuid >/proc/sys/kernel/random/boot_id");
  expect(await serve(one, '"active":')).toContain('"active":false');
});

test("a new address replaces one that still reaches the server", async (context) => {
  const { eu, us } = await hostsOf(context, ["eu", "us"]);
  const init = "lockd tc init eu --no-serve --witness disk:///mnt/shared/witness";
  await eu.output(init);
  await eu.serve("lockd serve");
  const command = (await eu.output("lockd tc invite us")).trim();
  const server = us.startServer(`${command} --self https://${us.address}:9341`);
  await until(() => expect(server.stdout()).toContain("Joined"));
  await us.stopServer("TERM");
  await us.serve("sed -i 's|^self:.*|self: https://us:9341|' .lockd/config.yaml\nlockd serve");
  for (const host of [eu, us]) {
    await until(async () =>
      expect(await host.output("lockd tc list --json")).not.toContain(us.address),
    );
  }

  // The witness has votes now, so only a machine with the cluster's files may name it.
  await eu.stopServer("KILL");
  expect((await eu.run(`LOCKD_CONFIG_DIR=/root/new ${init}`)).stderr).toContain("another cluster");
  await eu.output(`rm -r .lockd/config.yaml .lockd/store\n${init}`);
});
