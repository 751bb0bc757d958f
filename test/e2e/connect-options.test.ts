/** How long each kind of connection tries one address of a name. */
import { writeFileSync } from "node:fs";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { Sandbox } from "./sandbox.ts";

const checkout = path.join(import.meta.dirname, "../..");

/** Ends the process at its first connection to a name, with the time that applies to it. */
const spy = `
  const net = require("node:net");
  const { connect } = net.Socket.prototype;
  net.Socket.prototype.connect = function (...args) {
    const [first, second] = args.flat();
    const options = typeof first === "object" ? first : { host: second };
    if (options.host !== "localhost") return connect.apply(this, args);
    const ms = options.autoSelectFamilyAttemptTimeout ?? net.getDefaultAutoSelectFamilyAttemptTimeout();
    require("node:fs").writeSync(1, "attempt " + ms + "\\n");
    process.kill(process.pid, "SIGKILL");
  };`;

const credentials = {
  LOCKD_S3_ACCESS_KEY_ID: "test",
  LOCKD_S3_SECRET_ACCESS_KEY: "test",
  AWS_EC2_METADATA_DISABLED: "true",
};

/** Runs Node.js with these words; the spy stops it before it connects. */
async function attemptMsOf(words: readonly string[], nodeOptions = ""): Promise<number> {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  const file = path.join(sandbox.directory, "spy.cjs");
  writeFileSync(file, spy);
  const env = { ...credentials, NODE_OPTIONS: `--require ${file} ${nodeOptions}` };
  const { stdout, stderr } = await sandbox.runProgram([process.execPath, ...words], { env });
  expect(stdout, stderr).toMatch(/^attempt \d+$/m);
  return Number(/^attempt (\d+)$/m.exec(stdout)?.[1]);
}

const command = (line: string): string[] => [
  path.join(checkout, "bin/lockd.js"),
  ...line.split(" "),
];

function program(options: string, before = ""): string[] {
  const text = `import { createClient } from "${checkout}/dist/index.js";
    ${before}
    await createClient({ endpoints: "http://localhost:9", ${options} }).get("k");`;
  return ["--input-type=module", "--eval", text];
}

test.for([
  ["a command over HTTP", command("get k -s http://localhost:9")],
  ["a command over a WebSocket", command("run k -s http://localhost:9 -- true")],
  ["a store in PostgreSQL", command("get k --store postgres://app@localhost:9/shop")],
  ["a store in a bucket", command("get k --store s3://localhost:9/bucket?insecure=1")],
  ["the library over HTTP", program('wire: "never"')],
  ["the library over a WebSocket", program('wire: "first"')],
] as const)("%s tries an address for 500 ms", async ([, words]) => {
  expect(await attemptMsOf(words)).toBe(500);
});

test("a standby that forwards tries an address of the owner for 500 ms", async () => {
  const text = `import { OwnerForwarder } from "${checkout}/src/features/shared-log/server/forwarder.ts";
    import { SystemClock } from "${checkout}/src/platform/clock.ts";
    const { signal: replaced } = new AbortController();
    const owner = { endpoints: ["http://localhost:9"], writer: "w", replaced };
    const forwarder = new OwnerForwarder({ clock: new SystemClock() });
    await forwarder.forward({ request: { headers: {} } }, {}, { owner });`;
  expect(await attemptMsOf(["--input-type=module", "--eval", text])).toBe(500);
});

test("a time that the user or the program has chosen wins", async () => {
  const flag = "--network-family-autoselection-attempt-timeout";
  const words = command("get k -s http://localhost:9");
  const set = 'process.getBuiltinModule("node:net").setDefaultAutoSelectFamilyAttemptTimeout(900);';
  expect(
    await Promise.all([
      attemptMsOf(words, `${flag}=250`),
      attemptMsOf([`${flag}=250`, ...words]),
      attemptMsOf(words, `${flag}=2000`),
      attemptMsOf(program("", set)),
    ]),
  ).toEqual([250, 250, 2_000, 900]);
});
