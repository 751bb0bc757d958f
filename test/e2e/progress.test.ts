/** Progress from commands and typed jobs, and dropped results at the waiter. */
import { expect, onTestFinished, test } from "vitest";
import { createClient, defineQueue } from "../../src/index.ts";
import { until } from "../support/until.ts";
import { Sandbox } from "./sandbox.ts";

function newSandbox(): Sandbox {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  return sandbox;
}

test("progress that is wrong gives a warning, and the job is done", async () => {
  const { code, stdout, stderr } = await newSandbox().runScript(`
    lockd enqueue q -d x >/dev/null
    lockd work q --no-wait -- sh -ec '
      lockd extend --progress "[\\"\\u001b[2J\\"]" >/dev/null
      lockd extend --progress "{50 %" >/dev/null
      lockd extend --progress "\\"${"x".repeat(1_023)}\\"" >/dev/null
      lockd queue show q "$LOCKD_QUEUE_MESSAGE_ID"'
    lockd queue ls --json >&2`);
  expect([code, JSON.parse(stdout).progress]).toEqual([0, ["\u001b[2J"]]);
  expect(stderr).toMatch(/dropped: --progress is not JSON.*\n.*dropped: it has 1025 bytes.*\n\[\]/);
});

test("an outage fails a report only without a worker, and a lost lease always", async () => {
  const away = "--server unix:///nowhere/lockd.sock --timeout 1s";
  const { stdout } = await newSandbox().runScript(`
    lockd enqueue q -d x >/dev/null
    lockd work q --no-wait -- sh -c '
      lockd extend --progress 1 ${away}; echo $?
      lockd extend --progress 1 --extend 1h ${away}; echo $?
      LOCKD_RUN_LEASES= lockd extend --progress 1 ${away}; echo $?
      lockd extend --progress 1 --fencing-token 9; echo $?'`);
  expect(stdout).toMatch(/^0\n(8|10)\n(8|10)\n6\n$/);
});

test.each(["", "--transaction"])(
  "queue wait says why the result of work %s is dropped",
  async (flag) => {
    const { code, stdout, stderr } = await newSandbox().runScript(`
    lockd queue set q --keep 1h >/dev/null
    id=$(lockd enqueue q -d '{"mean": NaN}' --json | jq -r .message_id)
    lockd work q --no-wait ${flag} -- sh -c 'cat >"$LOCKD_QUEUE_RESULT_FILE"' 2>/dev/null
    lockd queue wait q "$id"`);
    expect([code, stdout]).toEqual([0, ""]);
    expect(stderr).toMatch(
      /warning: job \S+ of q is done, but its result was dropped: it is not JSON/,
    );
  },
);

test("a typed job with progress is done", async () => {
  const sandbox = newSandbox();
  const server = await sandbox.serve(["--disable-mtls", "--drain-grace=0s"]);
  onTestFinished(async () => {
    server.child.kill();
    await server.ended;
  });
  for (const wire of ["first", "never"] as const) {
    const warnings: unknown[] = [];
    const warn = (_event: string, fields?: object) => warnings.push(Object(fields).message);
    const logger = { debug() {}, warn };
    await using lockd = createClient({ endpoints: server.url, wire, namespace: wire, logger });
    await lockd.queues.setKeep("q", 600_000);
    const errors: unknown[] = [];
    for (const transaction of [false, true]) {
      const queue = defineQueue<number>(lockd, "q");
      await queue.enqueue(1);
      const group = queue.work(
        async ({ progress, message, attempt }) => {
          progress(1);
          await message.extend({ progress: 2 });
          if (attempt === 1) throw new Error("once");
          return 1n;
        },
        { transaction, retryDelayMs: 0, onError: ({ error }) => void errors.push(String(error)) },
      );
      await until(async () => (await Array.fromAsync(lockd.queues.peek("q"))).length === 0);
      await group.drain();
    }
    expect(errors).toEqual(["Error: once", "Error: once"]);
    const ofProgress = warnings.filter((text) => String(text).startsWith("the progress"));
    expect(ofProgress).toEqual([]);
  }
});
