/** What a script sends to a server, and what it does if something happens to a request. */
import { once } from "node:events";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import type { Lockd } from "../../src/api/lockd.ts";
import { startRealServer } from "../support/real-server.ts";
import { Sandbox } from "./sandbox.ts";

const functions = `
take() { lines=$(lockd acquire --ttl 10m "$@") || return; eval "$lines"; }
begin() { eval "$(lockd txn begin)"; }
put() { lockd update -d 1 "$@" >/dev/null; }
free() { lockd release "$@" >/dev/null; }
`;

/** Runs before a request is passed on; `count` is 1 for the first one of its name. */
type Interference = (name: string, count: number, lockd: Lockd) => Promise<"drop" | undefined>;

async function run(script: string, interfere?: Interference) {
  const sandbox = new Sandbox();
  const { url, lockd, stop } = await startRealServer({});
  const requests: string[] = [];
  const proxy = createServer(async (incoming, outgoing) => {
    const target = new URL(incoming.url ?? "", url);
    const name = target.pathname.split("/").at(-1) ?? "";
    // Each command also asks for the version once.
    if (name !== "version") requests.push(name);
    const count = requests.filter((one) => one === name).length;
    if ((await interfere?.(name, count, lockd)) === "drop") return void outgoing.destroy();
    const { method, headers } = incoming;
    const passed = request(target, { method, headers, agent: false }, (response) => {
      response.pipe(outgoing.writeHead(response.statusCode ?? 502, response.headers));
    });
    incoming.pipe(passed.on("error", () => outgoing.destroy()));
  });
  onTestFinished(async () => {
    proxy.close();
    await stop();
    sandbox.remove();
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  sandbox.env.LOCKD_CLIENT_SERVER = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  const { code, stdout, stderr } = await sandbox.runScript(functions + script);
  expect(code, stderr).toBe(0);
  return { lockd, requests, stdout, stderr };
}

test.each([
  ["take a; free; take b; free b", "acquire status release explain acquire status release"],
  [
    "take a; put; lockd keepalive; lockd get -q; free; take b",
    "acquire update keepalive get status explain release explain acquire",
  ],
  ["take a; put; free --rollback", "acquire update status explain release"],
])("`%s` makes no more requests than in 0.5.0, and is silent", async (script, expected) => {
  const { requests, stderr } = await run(script);
  expect([requests.join(" "), stderr]).toEqual([expected, ""]);
});

test("a release does not expect a change whose request never arrived", async () => {
  const { lockd, stdout } = await run(
    'take a; put --retries -1 || echo "exit $?"; put; free',
    async (name, count) => (name === "update" && count === 1 ? "drop" : undefined),
  );
  expect(stdout).toBe("exit 8\n");
  expect(await lockd.status({ key: "a" })).toMatchObject({ version: 1, held: false });
});

/** Somebody else rolls back the transaction of key `a`, just before the second acquire arrives. */
const rollBack: Interference = async (name, count, lockd) => {
  if (name !== "acquire" || count !== 2) return;
  const { txnId = "" } = await lockd.status({ key: "a" });
  await lockd.transactions.decide({ txnId, state: "rollback" });
};

test("an acquire frees its key if the begun transaction has ended meanwhile", async () => {
  const { lockd, stdout } = await run('begin; take a; put; take b || echo "exit $?"', rollBack);
  expect(stdout).toBe("exit 4\n");
  expect(await lockd.status({ key: "b" })).toMatchObject({ fencingToken: 1, held: false });
});

test("a dry run of the commit does not let a script go on after a loss", async () => {
  const { stdout } = await run(
    'begin; take a; put; lockd txn commit --dry-run >&2; take b || echo "exit $?"',
    rollBack,
  );
  expect(stdout).toBe("exit 4\n");
});
