/** A command typed from habit gets a hint, and following that hint does what was meant. */
import { beforeEach, expect, test } from "vitest";
import { Sandbox } from "./sandbox.ts";

let sandbox: Sandbox;
beforeEach(() => {
  sandbox = new Sandbox();
  return () => sandbox.remove();
});

async function succeeding(script: string) {
  const ran = await sandbox.runScript(script);
  expect(ran.code, ran.stderr).toBe(0);
  return ran;
}

test.each([
  [`{"a":"it's"}`, { a: "it's" }],
  ["v", "v"],
  ["-5", -5],
  ["state.json", [1]],
])("update KEY %s names commands for a holder and for others", async (value, state) => {
  await succeeding("echo [1] >state.json");
  const { code, stderr } = await sandbox.run(["update", "k", value, "-n", "shop"]);
  expect(code).toBe(2);
  const [, update, acquire, oneStep] =
    /flags: (.*); unless .* first with (.*), or in one step: (.*)/.exec(stderr) ?? [];
  for (const cure of [oneStep, `${acquire}; lockd remove; ${update}; lockd release`]) {
    const { stdout } = await succeeding(`(${cure}) >&2; lockd get k -n shop`);
    expect(JSON.parse(stdout)).toEqual(state);
  }
});

test("get -o json names the flag that chooses a form", async () => {
  expect((await succeeding("lockd get k -o json")).stderr).toContain("with --type json");
});

test("--retries of a job leads to --max-attempts", async () => {
  for (const command of ["enqueue q x", "work q --max 1"]) {
    const rest = command.startsWith("work") ? "-- true" : "";
    const { stderr } = await succeeding(`lockd ${command} --retries 3 ${rest}`);
    expect(stderr).toContain("--max-attempts 4");
  }
  for (const flag of ["--max-attempts 4", "--json"]) {
    expect((await succeeding(`lockd enqueue q x --retries 3 ${flag}`)).stderr).toBe("");
  }
});

test("a message outside a begun transaction gets a note", async () => {
  const { stdout, stderr } = await succeeding(`{
    eval "$(lockd txn begin)"
    lockd enqueue kept x
    lockd dequeue kept -o payload
    lockd enqueue undone x --txn-id $LOCKD_CLIENT_TXN_ID
    lockd txn rollback
    lockd enqueue kept x
  } >/dev/null; lockd queue ls --json`);
  const noted = stderr.match(/\w+(?= is outside the transaction.* --txn-id \w{20}$)/gm);
  expect(noted).toEqual(["enqueue", "dequeue"]);
  expect(JSON.parse(stdout)).toMatchObject([{ queue: "kept" }]);
});

test.each([
  ["retry --all", "retried=0"],
  ["purge --finished --yes", "purged=0"],
  ["dlq redrive --all", "redriven=0"],
  ["dlq purge --all --dry-run", "would be purged: 0"],
])("queue %s says that a queue is unknown", async (command, result) => {
  const known = await succeeding(`lockd enqueue mail x; lockd queue ${command} mail`);
  expect(known.stderr).not.toContain("unknown");
  expect(await succeeding(`lockd queue ${command} mial`)).toMatchObject({
    stdout: `${result}\n`,
    stderr: "the queue mial is unknown or empty; check name and namespace: lockd queue ls\n",
  });
});
