/** The names and ports of `lockd dev --islands`. */
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { expect, test } from "vitest";
import { islandAddresses } from "../../../../../src/features/islands/cli/dev/dev-cluster.ts";

test("port 0 gives each island a port of its own", async () => {
  const all = await islandAddresses("5", "127.0.0.1:0");
  expect(all.map(({ name }) => name)).toEqual(["eu", "us", "ap", "sa", "af"]);
  expect(new Set(all.map(({ listen }) => listen)).size).toBe(5);
});

test("a busy port is named, with its island and a way out", async () => {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const listen = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const error = await islandAddresses("2", listen).catch(String);
  server.close();
  expect(error).toContain(`island eu cannot listen on ${listen}: it is in use`);
  expect(error).toContain("--listen 127.0.0.1:0");
});

test.each([
  ...["1", "6", "three", "2.5", ""].map((count) => [count, "127.0.0.1:0", "must be 2, 3, 4 or 5"]),
  ["3", ":0", "must be a loopback address"],
  ["3", "127.0.0.1:65534", "the first of 3 ports"],
  ["3", "9341", "must be host:port"],
])("--islands %s --listen %s is refused", async (count = "", listen = "", reason) => {
  await expect(islandAddresses(count, listen)).rejects.toThrow(reason);
});
