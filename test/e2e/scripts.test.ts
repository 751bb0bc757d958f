/** Scripts with several leases, in real shells: child scripts, `lockd run` and users' variables. */
import { createRequire } from "node:module";
import { expect, onTestFinished, test } from "vitest";
import { Sandbox } from "./sandbox.ts";
import { enqueue, functions, run } from "./script-kit.ts";

test("a named key has the namespace, store and token of its own acquire", async () => {
  const { lines } = await run(`
    take a -n shop --store "disk://$PWD/one"; free; take a
    take b -n stock --store "disk://$PWD/two"
    put -k a; lockd get a -q; lockd fence check a --file out
    free a --store "disk://$PWD/two" || echo "exit $?"
    free a -n stock; show a -n shop --store "disk://$PWD/one"
    free a; show a -n shop --store "disk://$PWD/one"; show b; lockd get a -q`);
  const fence = "fencing token 2 passes (the first)";
  expect(lines).toEqual(["1", fence, "exit 2", "a=null HELD", "a=1 FREE", "b=null HELD", "null"]);
});

test("a lock around a transaction can be changed after it, but not inside it", async () => {
  const { lines, stderr } = await run(`
    take outer; begin; take a; put
    put -k outer || echo refused
    lockd txn commit >/dev/null; put -k outer; free outer; show outer`);
  expect(lines).toEqual(["refused", "outer=1 FREE"]);
  expect(stderr).toContain("default:outer was acquired before transaction");
});

test("a rollback after the commit says so, and frees its unchanged key", async () => {
  const { lines, stderr } = await run(`
    take outer; take a; put; free; free outer --rollback; show outer; free a --rollback`);
  expect(lines).toEqual(["outer=null FREE"]);
  expect(stderr.match(/comes too late/g)).toHaveLength(2);
});

test("a lost transaction fails every acquire until a commit is asked for", async () => {
  const { lines, stderr } = await run(`
    begin; take a; put; expire a
    take b || echo "exit $?"; take b || echo "exit $?"; show b
    lockd txn commit --server "unix://$PWD/none" --retries -1 || echo "exit $?"
    take b; put; free; show b`);
  expect(lines).toEqual(["exit 4", "exit 4", "b=null FREE", "exit 8", "b=1 FREE"]);
  expect(stderr).toContain('lost (default:a); start again with eval "$(lockd txn begin)"');
});

test("a change whose rollback has failed is not committed by the next attempt", async () => {
  const { lines, stderr } = await run(`
    begin; take a; put; lockd txn rollback --server "unix://$PWD/none" --retries -1 || :
    take b; put; free; show a; show b`);
  expect(lines).toEqual(["a=null HELD", "b=1 FREE"]);
  expect(stderr).toContain("still staged, and not committed: default:a");
});

test.each([
  ["begin; take a; put; (take lock; free --rollback); take b", "was rolled back earlier"],
  ["begin; take a; put; sh child.sh; take b", "was committed earlier"],
  ["begin; take a; put; begin", "not committed: default:a"],
  ['take a; put; take b --store "disk://$PWD/b"; lockd txn commit', "not committed: default:a"],
  ['take a -n x; take b; eval "$(lockd release -o env)"; free || :', "lockd release a -n x"],
])("`%s` says: %s", async (script, text) => {
  const { stderr } = await run(script, { "child.sh": "take c; put; free" });
  expect(stderr).toContain(text);
});

test("an operator's rollback is not one that the script has asked for", async () => {
  const { lines } = await run(`
    begin; take a; put
    env -u LOCKD_CLIENT_TXN_ID -u LOCKD_CLIENT_SHELL lockd txn rollback $LOCKD_CLIENT_TXN_ID >&2
    take b || echo "exit $?"`);
  expect(lines).toEqual(["exit 4"]);
});

test("without any history, a transaction stays whole and a named key is released", async () => {
  const { lines } = await run(`
    export LOCKD_CACHE_DIR=/dev/null/cache TMPDIR=/proc/none
    take lock; take c; put; free; free lock --rollback; show lock
    take outer; begin; take a; put; expire a
    take b || echo "exit $?"; free outer; show outer`);
  expect(lines).toEqual(["lock=null FREE", "exit 4", "outer=null FREE"]);
});

test("a release fails if the store has lost its lease and its change", async () => {
  const { lines } = await run(`take a; put; rm -r config/store; free || echo "exit $?"`);
  expect(lines).toEqual(["exit 6"]);
});

test("a run or release fails if the store has lost its last change", async () => {
  const sqlite = createRequire(import.meta.url).resolve("better-sqlite3");
  const copy = `new (require("${sqlite}"))(process.argv[1]).backup(process.argv[2])`;
  const { lines } = await run(
    `lockd run a --ttl 10m -- sh lose.sh || echo "exit $?"; show a
    take b; sh lose.sh; free || echo "exit $?"; show b`,
    {
      "lose.sh": `copy() { "${process.execPath}" -e '${copy}' "$@"; }
        put; copy config/store/lockd.db replica; put; copy replica config/store/lockd.db`,
    },
  );
  expect(lines).toEqual(["exit 4", "a=null FREE", "exit 6", "b=null FREE"]);
});

test("commands that change nothing are not missed at the commit", async () => {
  const { lines } = await run("lockd run a -- sh job.sh >&2; show a", {
    "job.sh": `lockd remove; lockd attachments delete --name x; lockd attachments delete-all
      for i in 1 2; do lockd attachments put --name x -d x; put; done; put --if-version 9 || :`,
  });
  expect(lines).toEqual(["a=1 FREE"]);
});

test("a run commits after its command has freed an unchanged key from elsewhere", async () => {
  const sandbox = new Sandbox();
  const server = await sandbox.serve();
  onTestFinished(async () => {
    server.child.kill();
    await server.ended;
    sandbox.remove();
  });
  const command = "lockd update -k a -d 1; env -u LOCKD_RUN_KEYS lockd release";
  const script = `lockd run b --also a -s ${server.url} -- sh -ec '${command}' >&2; show a`;
  expect(await sandbox.runScript(functions + script)).toMatchObject({ stdout: "a=1 FREE\n" });
});

test("a lease of which only the variables are known is in no begun transaction", async () => {
  const { stderr } = await run(`
    take a; put; expire a; unset LOCKD_CLIENT_SHELL; export LOCKD_CACHE_DIR=other; take a`);
  expect(stderr).toMatch(/warning: .* its changes are lost/);
});

test("a duplicate message is not named as staged", async () => {
  const { stderr } = await run(`
    lockd enqueue q x --dedupe-key d; take a; ${enqueue} --dedupe-key d; free`);
  expect(stderr).not.toContain("staged");
});

test.each([
  ["nothing", "take lock", "a=1 FREE"],
  ["nothing, and ends in exec", "take lock; exec lockd release --rollback >&2", "a=1 FREE"],
  ["its own key", "take lock; put", "exit 6"],
  ["its caller's key, before its acquire", "(put); take lock", "exit 6"],
  ["a message", `take lock; ${enqueue}`, "exit 6"],
  ["a message that no history has", `take lock; LOCKD_CACHE_DIR=other ${enqueue}`, "exit 6"],
])("the rollback of a child script that has staged %s", async (_, steps, result) => {
  const { lines, stderr } = await run(
    'take a; put; sh child.sh; show lock; free && show a || echo "exit $?"',
    { "child.sh": `${steps}; free --rollback` },
  );
  expect(lines).toEqual(["lock=null FREE", result]);
  expect(stderr.includes("use lockd run lock -n default --")).toBe(result === "exit 6");
});

test("a subshell, and a later step that sources the variables, are no child scripts", async () => {
  const { lines } = await run(
    "sh one.sh; sh two.sh; show b; take a; put; (take lock; free --rollback; :); show a",
    {
      "one.sh": "lockd acquire b --ttl 10m >lease; . ./lease; put",
      "two.sh": ". ./lease; take lock; free --rollback",
    },
  );
  expect(lines).toEqual(["b=null FREE", "a=null FREE"]);
});

test.each([
  ["put; sh lock.sh", "exit 0", "job=1 FREE"],
  ["put; exec sh lock.sh", "exit 0", "job=1 FREE"],
  ["put; sh change.sh", "exit 4", "job=null FREE"],
  ["put; take lock; free --rollback", "exit 0", "job=null FREE"],
  ["sh change.sh", "exit 0", "job=null FREE"],
  ["put; free --rollback", "exit 0", "job=null FREE"],
  ["take lock; put -k job; free lock", "exit 0", "job=1 FREE"],
])("lockd run of `%s` ends with %s", async (command, ...expected) => {
  const script = 'set +e; lockd run job --ttl 10m -- sh job.sh; echo "exit $?"; show job';
  const { lines } = await run(script, {
    "job.sh": command,
    "lock.sh": "take lock; free --rollback",
    "change.sh": "take lock; put; free --rollback",
  });
  expect(lines).toEqual(expected);
});

test("release --output env restores the environment, and prints no password", async () => {
  const { lines } = await run(`
    export LOCKD_CLIENT_STORE=postgres://app:secret@127.0.0.1:1/db LOCKD_CLIENT_NAMESPACE=shop
    export LOCKD_CLIENT_CORRELATION_ID=mine
    env | grep ^LOCKD | sort >before
    take a -n other --store "disk://$PWD/one"; echo "$lines" >printed; take b
    eval "$(lockd release a --output env)"; echo "$LOCKD_CLIENT_KEY"
    eval "$(lockd release --output env | tee -a printed)"
    env | grep ^LOCKD | sort | diff before -; grep -c secret printed || :`);
  expect(lines).toEqual(["b", "0"]);
});

test("a begun transaction keeps its id and store through release --output env", async () => {
  const { lines } = await run(`
    begin; take a --store "disk://$PWD/one"; put
    take lock; eval "$(lockd release --output env)"
    lockd txn commit >/dev/null; show a --store "disk://$PWD/one"`);
  expect(lines).toEqual(["a=1 FREE"]);
});

test("a plain keepalive does not shorten the lease of an acquire or a run", async () => {
  const { lines } = await run("take a; sh renew.sh; lockd run b --ttl 10m -- sh renew.sh", {
    "renew.sh": `
      end() { lockd "$@" --json | sed -n 's/.*"expires_at_unix": *\\([0-9]*\\).*/\\1/p'; }
      before=$(end status); [ "$(end keepalive)" -ge "$before" ] && echo kept`,
  });
  expect(lines).toEqual(["kept", "kept"]);
});

test("an ack that looks in another queue or store says so", async () => {
  const { lines, stderr } = await run(`
    lockd enqueue mails x >/dev/null; eval "$(lockd dequeue mails -o payload --visibility 10m)"
    lockd ack jobs || echo "exit $?"
    take a --store "disk://$PWD/one"; lockd ack || echo "exit $?"`);
  expect(lines).toEqual(["exit 3", "exit 3"]);
  expect(stderr).toMatch(/in another queue, default\/mails[\s\S]*an acquire has chosen a store/);
  expect(stderr).not.toContain("acknowledged already");
});
