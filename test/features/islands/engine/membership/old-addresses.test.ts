/** What the other servers keep of an address that is no longer in use. */
import { expect, test } from "vitest";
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
