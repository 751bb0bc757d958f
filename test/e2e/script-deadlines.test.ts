/** A message that a script stages lives as long as the script's lease. */
import { expect, onTestFinished, test } from "vitest";
import { Sandbox } from "./sandbox.ts";
import { enqueue, functions, run } from "./script-kit.ts";

/** Leases are of 10 minutes, so a deadline is either theirs or the 30 s of an enqueue. */
const deadline = `
deadline() {
  lockd txn explain "\${1:-$LOCKD_CLIENT_TXN_ID}" --json | node -e '
    const txn = JSON.parse(fs.readFileSync(0, "utf8"));
    console.log(txn.expires_at_unix - txn.created_at_unix > 300 ? "long" : "short");'
}
`;

const files = { "send.sh": `${deadline}${enqueue}; deadline` };
const jsonl = 'lockd enqueue q --jsonl - --txn-id "$LOCKD_CLIENT_TXN_ID" --json';
const sendAsJob = 'lockd enqueue q x --txn-id "$LOCKD_QUEUE_TXN_ID" >/dev/null';
const job = "lockd enqueue jobs x >/dev/null";
const work = `${job}; lockd work jobs --max 1 --visibility 10m`;

const ofDeliveries = [
  `${work} --stateful -- sh send.sh`,
  `${work} --transaction -- sh send.sh`,
  `${job}; eval "$(lockd dequeue jobs --visibility 10m)"; ${sendAsJob}
    deadline $LOCKD_QUEUE_TXN_ID; lockd ack >/dev/null`,
];

test.each([
  "lockd run a --ttl 10m -- sh send.sh",
  "lockd run a --slots 2 --also b --ttl 10m -- sh send.sh",
  "take a; sh send.sh",
  "take a --ttl 20s; lockd keepalive --ttl 10m >/dev/null; sh send.sh",
  "begin; take a; take b --ttl 20s; sh send.sh",
  `begin; ${enqueue}; take a; deadline`,
  "begin; lockd acquire a --ttl 10m --json >/dev/null; sh send.sh",
  ...ofDeliveries,
])("without a server, the message of `%s` lives as long as the lease", async (script) => {
  expect((await run(deadline + script, files)).lines).toEqual(["long"]);
});

test.each(ofDeliveries)("with a server, so does that of `%s`", async (script) => {
  const sandbox = new Sandbox();
  const server = await sandbox.serve();
  onTestFinished(async () => {
    server.child.kill();
    await server.ended;
    sandbox.remove();
  });
  const { stdout, stderr } = await sandbox.runScript(`
    export LOCKD_CLIENT_SERVER=${server.url}
    cat >send.sh <<'END'\n${files["send.sh"]}\nEND
    ${functions}${deadline}${script}`);
  expect(stdout, stderr).toBe("long\n");
});

test("the first line of --jsonl moves the deadline, before the input has ended", async () => {
  const { lines } = await run(`${deadline}
    take a; mkfifo sent
    { echo '{"payload":1}'; read -r _ <sent; deadline >&3; } 3>result | ${jsonl} >sent
    cat result`);
  expect(lines).toEqual(["long"]);
});

test.each([
  "begin; sh send.sh",
  "begin; take a; free; sh send.sh",
  "take a; begin; sh send.sh",
  "take a; lockd keepalive --ttl 20s >/dev/null; sh send.sh",
])("the message of `%s` has no longer than an enqueue gives", async (script) => {
  expect((await run(script, files)).lines).toEqual(["short"]);
});

test("a message does not live as long as the next holder of a key that the script has lost", async () => {
  const script = "begin; take a; expire a; (begin; take a); sh send.sh";
  expect((await run(script, files)).lines).toEqual(["short"]);
});

test("an enqueue that stages nothing begins no transaction", async () => {
  const { lines } = await run(`
    lockd enqueue q x --dedupe-key k >/dev/null; take a
    ${enqueue} --dedupe-key k
    ${jsonl} </dev/null
    lockd txn list --json`);
  expect(JSON.parse(lines.join("")).transactions).toEqual([]);
});
