/** The library with a bundle: how it is named, what is wrong with it, and who gets it. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { inspect } from "node:util";
import { afterAll, afterEach, expect, onTestFinished, test, vi } from "vitest";
import {
  type ClientOptions,
  type ConsumerContext,
  createClient,
  type LockdClient,
  LockdConfigError,
  loadBundle,
  openLockd,
  runConsumers,
} from "../../src/index.ts";
import { TestCa } from "../support/certificates.ts";
import { startRealServer } from "../support/real-server.ts";
import { until } from "../support/until.ts";
import { tlsFront } from "./transports/http/tls-front.ts";

const ca = await TestCa.make();
const [server, user, other] = await Promise.all([ca.server(), ca.client(), ca.client()]);
const backend = await startRealServer({});
const home = mkdtempSync(path.join(tmpdir(), "lockd-bundle-"));
const file = path.join(home, "x.pem");
writeFileSync(file, user.pem);
afterEach(() => void vi.unstubAllEnvs());
afterAll(async () => {
  await backend.stop();
  rmSync(home, { recursive: true });
});

const blocksOf = (pem: string) => pem.split(/(?=-----BEGIN)/);
const [caBlock = "", certBlock = "", keyBlock = ""] = blocksOf(user.pem);
const secret = keyBlock.split("\n")[1] ?? "";

function client(options: ClientOptions) {
  const made = createClient({ endpoints: "a", ...options });
  onTestFinished(() => made.close());
  return made;
}

test.each([
  ["without a key", { bundlePem: caBlock + certBlock }, "no private key"],
  ["without a CA", { bundlePem: certBlock + keyBlock }, "no CA certificate"],
  ["with a foreign key", { bundlePem: caBlock + certBlock + blocksOf(other.pem)[2] }, "to match"],
  ["that is empty", { bundlePem: "" }, "not a PEM file"],
  ["that is missing", { bundlePath: `${file}.gone` }, "x.pem.gone not found"],
  ["given twice", { bundlePath: file, bundlePem: user.pem }, "not both"],
  ["whose text is given as its path", { bundlePath: user.pem }, "goes in bundlePem"],
  ["of another type", { bundlePem: 7 as never }, "PEM text or its bytes"],
  ["beside a transport", { bundlePath: file, transport: {} as never }, "a bundle or a transport"],
])("a bundle %s is refused at construction, without showing a key", (_what, options, text) => {
  expect(() => client(options)).toThrow(LockdConfigError);
  expect(() => client(options)).toThrow(text);
  expect(() => client(options)).not.toThrow(secret);
});

// biome-ignore lint/suspicious/noTemplateCurlyInString: a shell's variable
test.each(["~/x.pem", "$HOME/x.pem", "${HOME}/x.pem"])("%s is expanded unless told", (text) => {
  vi.stubEnv("HOME", home);
  expect(loadBundle(text).source).toBe(file);
  expect(() => client({ bundlePath: text })).not.toThrow();
  expect(() => client({ bundlePath: text, bundlePathExpand: false })).toThrow("not found");
});

test("loadBundle tells who the holder is and what it may read", async () => {
  expect(loadBundle(keyBlock + certBlock + caBlock)).toMatchObject({
    identity: `CN=client#${user.serial}`,
    claims: new Map([["default", "rw"]]),
  });
  const readable = async (claims: Parameters<TestCa["client"]>[0]) =>
    loadBundle(Buffer.from((await ca.client(claims)).pem)).readable;
  expect(await readable({ ALL: "r", a: "rw" })).toBeUndefined();
  expect(await readable({ b: "r", a: "rw", c: "w" })).toEqual(["a", "b"]);
  expect(await readable({ ALL: "r", a: "w" })).toEqual([]);
});

test("a printed client does not show its key", () => {
  expect(inspect(client({ bundlePem: user.pem }), { depth: 20 })).not.toContain(secret);
});

test("disableMtls leaves the bundle out", async () => {
  const front = await tlsFront(server, backend.url);
  const plain = client({ endpoints: front.url, bundlePath: file, disableMtls: true });
  await expect(plain.describe("k")).rejects.toThrow("this system does not trust");
});

test("a consumer's thread has the same certificate, and a revocation stops it", async () => {
  const front = await tlsFront(server, backend.url);
  const once = path.join(home, "once.pem");
  writeFileSync(once, user.pem);
  const lockd = client({ endpoints: front.url, bundlePath: once });
  rmSync(once);
  await lockd.enqueue("jobs", "x");
  const { running, extended } = consumeSlowly(lockd);
  await extended;
  front.revoke();
  await expect(running).rejects.toThrow("it is revoked");
  expect(front.seen.failed).toBeLessThan(5);
});

test("a server bundle encrypts a new store; a consumer's thread opens it too", async () => {
  const store = `disk://${home}/store`;
  vi.stubEnv("LOCKD_CONFIG_DIR", home);
  await using lockd = await openLockd({ store, bundlePem: server.pem });
  await lockd.enqueue("jobs", "x");
  const { running, extended } = consumeSlowly(lockd);
  await extended;
  await lockd.close();
  await running;
  await expect(openLockd({ store, bundlePath: file })).rejects.toThrow("store_encrypted");
  writeFileSync(path.join(home, "server.pem"), server.pem);
  await (await openLockd({ store })).close();
});

/** Runs a handler that ends once its message has been extended. */
function consumeSlowly(lockd: LockdClient) {
  const extended = Promise.withResolvers<void>();
  const handler = async ({ message, signal }: ConsumerContext): Promise<void> => {
    const first = message.leaseExpiresAt.getTime();
    // On a busy machine the thread may start too late for the first delivery; the next one counts.
    await until(() => signal.aborted || message.leaseExpiresAt.getTime() > first);
    signal.throwIfAborted();
    extended.resolve();
  };
  const running = runConsumers(lockd, [
    { queue: "jobs", subscribe: { visibilityMs: 9_000 }, handler },
  ]);
  return { running, extended: extended.promise };
}
