/** What the other servers keep of an address that is no longer in use. */
import { expect, test } from "vitest";
import { withServer } from "../../../../../src/features/islands/ports/island-list.ts";
import { asServer, endpointOf, hashOf, Islands } from "../../../../support/islands.ts";

const servers = ["a1", "b1", "c1"];
const name = (server: string): string => server.charAt(0);

test.each([
  ["a server that has moved is dropped", "b1", ["b2"]],
  ["a server whose standby has taken over stays", "b2", ["b1", "b2"]],
])("the address of %s", async (_, serial, kept) => {
  const presented = (server: string) => [server === "b2" ? serial : server];
  const fixture = await Islands.bootstrapped({ servers, name, presented });
  await fixture.clock.advance(6_000);
  fixture.abort("b1");
  await fixture.run(fixture.start("b2"));
  await fixture.clock.advance(20_000);
  const node = fixture.node("a1");
  expect(node.backends().get(hashOf("b"))).toEqual(kept.map(endpointOf));
  expect(node.contacts()).toEqual([...kept, "c1"].map(endpointOf));
  const left = await fixture.run(fixture.engine("a1").islands.depart({ name: "c" }));
  expect(left).toMatchObject({ revoked: ["c1"], unconfirmed: kept.slice(0, -1).map(endpointOf) });
});

test.each([
  ["with names", name],
  ["without names", () => undefined],
])("%s, a server leaves although a departed island of --join is off", async (_, nameOf) => {
  const fixture = await Islands.bootstrapped({ servers, name: nameOf });
  await fixture.run(fixture.engine("b1").islands.depart({ backendHash: hashOf("a") }));
  fixture.abort("a1");
  await fixture.clock.advance(12_000);
  const { endpoints } = await fixture.run(fixture.node("b1").leave({}, asServer("b1")));
  expect(endpoints).toEqual([endpointOf("c1")]);
});

test("a standby that is down while its island is renamed stays a server of it", async () => {
  let ofB = "b";
  const nameOf = (server: string) => (name(server) === "b" ? ofB : name(server));
  const options = { name: nameOf, presented: (server: string) => [server] };
  const fixture = await Islands.bootstrapped({ servers: [...servers, "b2"], ...options });
  await fixture.clock.advance(6_000);
  for (const server of ["b1", "b2"]) fixture.abort(server);
  ofB = "renamed";
  await fixture.run(fixture.start("b1"));
  await fixture.clock.advance(12_000);
  const left = await fixture.run(fixture.engine("a1").islands.depart({ name: "renamed" }));
  expect(left.revoked).toEqual(["b1", "b2"]);
});

test.each([
  ["with names", name],
  ["without names", () => undefined],
])("%s, a new store at the first address takes over a named vote", async (_, nameOf) => {
  let first = hashOf("a");
  const hash = (server: string) => (server === "a1" ? first : hashOf(server));
  const options = { servers: ["a1", "b1"], name: nameOf, hash, witness: true };
  const fixture = await Islands.bootstrapped(options);
  fixture.abort("a1");
  fixture.emptyStore("a1");
  first = "restored";
  await fixture.run(fixture.start("a1"));
  await fixture.clock.advance(20_000);
  const { islands } = await fixture.engine("a1").islands.status({});
  expect(islands.at(-1)).toMatchObject({ backendHash: "restored", role: "voter" });
  expect(islands[0]?.endpoint).toBe(nameOf("a1") && endpointOf("a1"));
});

test("a store that is restored at another address keeps its certificates", async () => {
  const presented = (server: string) => [name(server)];
  const hash = (server: string) => (server === "b2" ? "restored" : hashOf(server));
  const fixture = await Islands.bootstrapped({ servers, name, presented, hash });
  await fixture.clock.advance(6_000);
  fixture.abort("b1");
  fixture.emptyStore("b1");
  const own = { endpoint: endpointOf("b1"), serials: ["b"] };
  await fixture.list("b2").change(() => withServer(fixture.list("b1").current, own));
  await fixture.run(fixture.start("b2"));
  await fixture.clock.advance(20_000);
  await fixture.run(fixture.engine("a1").islands.depart({ backendHash: hashOf("b") }));
  await fixture.clock.advance(12_000);
  expect(fixture.running.flatMap((one) => fixture.list(one).current.revoked)).toEqual([]);
});

test("a server warns once when an island takes the address of another", async () => {
  const fixture = await Islands.bootstrapped({ servers, name });
  const { config } = await fixture.engine("a1").islands.status({});
  const seen = [{ endpoint: endpointOf("b1"), name: "c", backendHash: hashOf("c") }];
  await fixture.node("a1").recordServers(config, seen);
  await fixture.node("a1").recordServers(config, seen);
  expect(fixture.logs.filter(({ event }) => event === "tc.address.reused")).toMatchObject([
    { fields: { name: "c", problem: expect.stringContaining("used to belong to the island b;") } },
  ]);
});

test("an endpoint that was registered by hand for a named island stays", async () => {
  const fixture = await Islands.bootstrapped({ servers, name });
  const endpoint = endpointOf("proxy");
  await fixture.run(fixture.node("a1").register({ backendHash: hashOf("b"), endpoint }));
  await fixture.clock.advance(40_000);
  for (const server of servers) {
    expect(fixture.node(server).backends().get(hashOf("b"))).toEqual([endpointOf("b1"), endpoint]);
  }
});

test("a standby that is listed under its island's old name is revoked by that name", async () => {
  const fixture = await Islands.bootstrapped({ servers, name, presented: (one) => [one] });
  const standby = { endpoint: endpointOf("b2"), backendHash: hashOf("b"), serials: ["b2"] };
  await fixture.list("a1").change((list) => withServer(list, { ...standby, name: "old" }));
  await fixture.clock.advance(12_000);
  const { islands } = fixture.engine("a1");
  expect((await fixture.run(islands.depart({ name: "b" }))).revoked).toEqual(["b1"]);
  expect((await fixture.run(islands.depart({ name: "old" }))).revoked).toEqual(["b2"]);
});

test("tc remove drops a backend that only another server has in its registry", async () => {
  const fixture = await Islands.bootstrapped({ servers });
  const gone = { backendHash: "gone", endpoint: endpointOf("gone") };
  await fixture.run(fixture.node("c1").register({ ...gone, replicate: "1" }));
  const remove = () => fixture.run(fixture.engine("a1").islands.remove(gone));
  await remove();
  expect(fixture.node("c1").backends().has("gone")).toBe(false);
  await expect(remove()).rejects.toThrow("is not known");
});
