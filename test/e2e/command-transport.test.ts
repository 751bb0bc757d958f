/** Which commands try WebSocket, seen from a server that refuses every request. */
import { once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import path from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { Sandbox } from "./sandbox.ts";

const sandbox = new Sandbox();
const store = path.join(sandbox.directory, "owned");
const config = path.join(sandbox.directory, "never.yaml");
let seen: string[] = [];

const overTcp = refusing();
const overSocket = refusing();

function refusing() {
  return createServer((_request, response) => {
    seen.push("http");
    response.writeHead(403).end('{"error":"forbidden"}');
  }).on("upgrade", (_request, socket) => {
    seen.push("websocket");
    socket.end("HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n");
  });
}

beforeAll(async () => {
  mkdirSync(store);
  writeFileSync(config, "client:\n  wire: never\n");
  await once(overTcp.listen(0, "127.0.0.1"), "listening");
  await once(overSocket.listen(path.join(store, "lockd.sock")), "listening");
});

afterAll(() => {
  overTcp.close();
  overSocket.close();
  sandbox.remove();
});

const get = ["get", "k", "--public"];
const run = ["run", "k", "--", "true"];
const owned = { LOCKD_CLIENT_SERVER: "", LOCKD_CLIENT_STORE: `disk://${store}` };

test.each([
  ["a short command uses HTTP", get, {}, ["http"]],
  ["a long-running command tries WebSocket first", run, {}, ["websocket", "http"]],
  ["so does any command at the socket of a store's owner", get, owned, ["websocket", "http"]],
  ["the variable turns WebSocket off", get, { ...owned, LOCKD_CLIENT_WIRE: "never" }, ["http"]],
  ["so does the config file", run, { LOCKD_CONFIG: config }, ["http"]],
])("%s", async (_title, words, env, ways) => {
  seen = [];
  const server = `http://127.0.0.1:${(overTcp.address() as AddressInfo).port}`;
  const { stderr } = await sandbox.run(words, { env: { LOCKD_CLIENT_SERVER: server, ...env } });
  expect([[...new Set(seen)], stderr]).toEqual([ways, expect.stringContaining("forbidden")]);
});

test("another value of the setting is a usage error", async () => {
  const { code, stderr } = await sandbox.run(get, { env: { LOCKD_CLIENT_WIRE: "off" } });
  expect([code, stderr]).toEqual([2, expect.stringContaining('auto or never, not "off"')]);
});
