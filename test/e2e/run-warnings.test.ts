/** What a run and its nested commands say of a commit or rollback inside the command. */
import { expect, test } from "vitest";
import { enqueue, run } from "./script-kit.ts";

async function stderrOfRun(command: string, flags = ""): Promise<string> {
  const script = `lockd run lock -q --ttl 10m ${flags} -- sh command.sh`;
  return (await run(script, { "command.sh": command })).stderr;
}

const freedWarnings = (stderr: string) =>
  stderr.match(/(?<=^warning: this ).*(?=, so the)/gm) ?? [];

const dequeue = `lockd enqueue q x; eval "$(lockd dequeue q --txn-id "$LOCKD_CLIENT_TXN_ID")"`;

test.each([
  ["put; take a; put; free", "commit"],
  ["put; take a; put; free --rollback", "rollback"],
  ["put; take a; free a --force --yes", "rollback"],
  ["put; lockd txn commit --json; lockd txn commit", "commit"],
  ["put; lockd txn rollback", "rollback"],
  [`put; ${dequeue}; lockd ack`, "commit"],
  [`put; ${dequeue}; lockd nack`, "rollback"],
])("`%s` warns once that its %s has freed the run's key", async (command, outcome) => {
  const stderr = await stderrOfRun(`${command}; show lock | grep -q FREE`);
  expect(freedWarnings(stderr)).toEqual([`${outcome} has also released default:lock`]);
  expect(stderr).toMatch(/now works without that lock; .*lockd txn begin/);
});

test("a release warns of the run's other changed keys, but not of its own", async () => {
  const stderr = await stderrOfRun("put; put -k b; free", "--also b --also c");
  expect(freedWarnings(stderr)).toEqual(["commit has also released default:b"]);
});

test.each([
  ["take a; put; free; take b; put", "default:b"],
  ["lockd txn commit; take a; put; take b; put", "default:a, default:b"],
  ["begin; take a; put; lockd txn commit; take b; put", "default:b"],
  [`take a; put; free; take b; ${enqueue}; free`, "a message of queue q"],
  ["take a; put; free; (take b; put); take c; put; free", "default:b"],
])("a quiet run of `%s` names %s as left staged", async (command, names) => {
  const stderr = await stderrOfRun(command);
  expect(stderr).toContain(`lockd run: warning: the command has left ${names} staged, and not`);
});

test.each([
  "put; take a; put",
  "put; free",
  "put; take a; free",
  "take a; put; free; take b",
  "take a; put; free; take b; put; free",
  "take a; put; free; take b; put; lockd txn rollback",
  "take a; put; free; take b; put; XDG_CACHE_HOME=$PWD/c LOCKD_CACHE_DIR=$PWD/c lockd txn commit",
  "take a; put; free; lockd acquire b --json",
  "put; begin; take a; put; lockd txn commit",
  "take a; put; free; begin; take b; put",
  "put; lockd run a --ttl 10m -- sh -c 'lockd update -d 1; lockd release'",
])("a run of `%s` warns of nothing", async (command) => {
  expect(await stderrOfRun(command)).not.toContain("warning");
});

test("a run that fails does not warn of what stays staged", async () => {
  const files = { "command.sh": "take a; put; free; take b; put; exit 3" };
  const { lines, stderr } = await run(
    "lockd run lock --ttl 10m -- sh command.sh || echo $?",
    files,
  );
  expect(lines).toEqual(["3"]);
  expect(stderr).not.toContain("warning");
});

test("a command that outlives its run leaves no file of the run behind", async () => {
  const { lines } = await run(`
    lockd run lock -- sh -c 'export -p >variables'
    . ./variables; take a; put; free
    test -e "$(dirname "$LOCKD_RUN_KEYS")" || echo gone`);
  expect(lines).toEqual(["gone"]);
});
