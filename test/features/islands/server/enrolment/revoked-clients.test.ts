/** A revocation on one island reaches the others, whatever happens to them. */
import { copyFileSync, rmSync } from "node:fs";
import { expect, test } from "vitest";
import { serialAfter } from "../../../../../src/api/client-serials.ts";
import { Fleet } from "../../../../support/fleet.ts";
import { until } from "../../../../support/until.ts";
import { hungUp, serialIn, twoIslands } from "./clients.ts";
import { machine } from "./fixture.ts";

test("another island cuts the client off before the call returns", async (context) => {
  const { eu, us, enrol, open, operator } = await twoIslands(context);
  await us.serve();
  const lost = await enrol("laptop");
  const other = await enrol("desktop");
  const connected = open(lost, eu);
  await connected.status({ key: "k" });
  const { unconfirmed } = await operator(us).add({ serials: [serialIn(lost)] });
  expect(unconfirmed).toEqual([]);
  await expect(connected.status({ key: "k" })).rejects.toThrow(hungUp);
  await open(other, eu).status({ key: "k" });
});

test("an island that was down is named, and learns it before it listens", async (context) => {
  const { eu, us, first, enrol, open, operator } = await twoIslands(context);
  const lost = await enrol("laptop");
  const { unconfirmed } = await operator(eu).add({ serials: [serialIn(lost)] });
  expect(unconfirmed).toMatchObject([{ island: "us", endpoint: us.self }]);
  const second = await us.serve();
  const events = second.logs.map(({ event }) => event);
  expect(events.slice(0, events.indexOf("listening"))).toContain("revocations.applied");

  // Both stores are in memory, so now only the file of us is left.
  await Promise.all([first.stop(), second.stop()]);
  await us.serve();
  await expect(open(lost, us).status({ key: "k" })).rejects.toThrow(hungUp);
});

test("an empty store gets both lists back, though the issuer's file is lost", async (context) => {
  const { eu, us, first, enrol, operator } = await twoIslands(context);
  await us.serve();
  const serial = serialIn(await enrol("laptop"));
  await operator(eu).add({ serials: [serial] });
  await first.stop();
  rmSync(eu.at("enrolled-clients.txt"));
  const { lockd } = await eu.serve();
  await until(async () => expect((await lockd.revocations.list({})).serials).toEqual([serial]));
  expect((await operator(eu).clients({})).clients).toMatchObject([
    { name: "laptop", serial, rights: "default=rw" },
  ]);
});

test.for([0, 1])("revoking serial %i of an enrolment covers the other", async (nth, context) => {
  const { eu, us, first, enrol, open, command, operator } = await twoIslands(context);
  const file = await enrol("laptop", 250);
  const files = [`${file}.stolen`, file] as const;
  copyFileSync(file, files[0]);
  await command(file, eu);
  const serials = files.map(serialIn);
  expect(serials[1]).toBe(serialAfter(serials[0] ?? "", 1));
  // The island us has never heard of this client, nor of its renewal.
  await first.stop();
  await us.serve();
  await operator(us).add({ serials: [serials[nth] ?? ""] });
  await expect(open(files[1 - nth] ?? "", us).status({ key: "k" })).rejects.toThrow(hungUp);
  // A server of 0.3.0 needs each serial.
  await eu.serve();
  await until(async () => expect((await operator(us).list({})).serials).toEqual(serials));
});

test("a backup has the enrolled clients, unless it is of some namespaces", async (context) => {
  const { first, enrol } = await twoIslands(context);
  await enrol("laptop");
  await first.lockd.acquire({ key: "k", owner: "o" });
  const restored = async (namespaces: string[]) => {
    const { lockd } = await new Fleet(context).start({ store: "mem://" });
    await lockd.backups.restore({}, await first.lockd.backups.save({ namespaces }));
    return (await lockd.revocations.clients({})).clients;
  };
  expect(await restored([])).toMatchObject([{ name: "laptop", rights: "default=rw" }]);
  expect(await restored(["default"])).toEqual([]);
});

test("a standby that enrols a client tells the owner of its store", async (context) => {
  const owner = await machine(context, "a");
  const issuer = await machine(context, "b");
  await issuer.init();
  copyFileSync(issuer.at("server.pem"), owner.at("server.pem"));
  const fleet = new Fleet(context);
  const { lockd } = await fleet.start({ bundle: owner.at("server.pem") });
  await fleet.start({ bundle: issuer.at("server.pem"), listen: new URL(issuer.self).host });
  await (await machine(context, "pc")).connect(await issuer.invite("client", "pc"));
  await until(async () =>
    expect((await lockd.revocations.clients({})).clients).toMatchObject([{ name: "pc" }]),
  );
});

test("a malformed entry from another server stores nothing", async (context) => {
  const { eu, operator } = await twoIslands(context);
  const client = { serial: "a", name: "x", sequence: 1, renewals: 1e9 };
  const sent = operator(eu).exchange({ digest: "", serials: ["b"], clients: [client] });
  await expect(sent).rejects.toMatchObject({ code: "invalid_body" });
  expect(await operator(eu).clients({})).toEqual({ clients: [], serials: [] });
});
