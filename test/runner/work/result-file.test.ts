/** Results of commands: the file as people write it, and its way into the outcome. */
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { Delivery } from "../../../src/api/queues.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import { RunClock } from "../../../src/runner/fencing/deadlines.ts";
import { Watchdog } from "../../../src/runner/fencing/watchdog.ts";
import { CommandTransaction } from "../../../src/runner/txn/command-transaction.ts";
import { FencedMessage } from "../../../src/runner/work/fenced-message.ts";
import { MessageWork } from "../../../src/runner/work/message-work.ts";
import { readResultFile } from "../../../src/runner/work/result-file.ts";
import { testEngine } from "../../support/test-engine.ts";

const clock = new RunClock();
let directory: string;
let watchdog: Watchdog;

beforeAll(() => {
  directory = mkdtempSync(path.join(tmpdir(), "lockd-result-"));
  watchdog = new Watchdog(clock);
});
afterAll(() => {
  watchdog.close();
  rmSync(directory, { recursive: true, force: true });
});

const pretty = '{\r\n  "id": 12345678901234567890,\r\n  "name": "Zoë"\r\n}\r\n';
const json = { json: { text: '{"id":12345678901234567890,"name":"Zoë"}' } };
const problem = (text: string) => ({ problem: expect.stringContaining(text) });

test.each([
  ["CRLF", pretty, json],
  ["a byte order mark", `\ufeff${pretty}`, json],
  ["UTF-16", Buffer.from(`\ufeff${pretty}`, "utf16le"), json],
  ["a blank line", "\n", undefined],
  ["plain text", "done\n", problem("not JSON")],
  ["two values", "1,2", problem("not JSON")],
  ["Latin-1", Buffer.from(pretty, "latin1"), problem("UTF-8")],
  ["two megabytes", " ".repeat(2 ** 21), problem("more than 65536")],
])("a file with %s", async (_, content, expected) => {
  const file = path.join(directory, "result");
  writeFileSync(file, content);
  const read = await readResultFile(file);
  rmSync(file);
  expect(read).toEqual(expected);
});

const write = (text: string) => `echo '${text}' > "$LOCKD_QUEUE_RESULT_FILE"`;

test.each([
  { script: write("[1]"), result: [1] },
  { script: write("[1]"), result: [1], inTransaction: true },
  { script: write("oops"), warnings: 1 },
  { script: 'rm "$LOCKD_QUEUE_RESULT_FILE"' },
  { script: 'rm "$LOCKD_QUEUE_RESULT_FILE"; mkfifo "$LOCKD_QUEUE_RESULT_FILE"', warnings: 1 },
  { script: write("oops"), keepSeconds: 0 },
])("the job is done and no file is left: %j", async (given) => {
  const { script, result, inTransaction, warnings = 0, keepSeconds = 60 } = given;
  const { engine: lockd } = testEngine({ random: systemRandom() });
  const queue = "q";
  const { queues } = lockd;
  await queues.configure({ queue, keepSeconds });
  const { messageId } = await queues.enqueue({ queue }, Buffer.of());
  const transaction = inTransaction
    ? new CommandTransaction({ clock, directory, lockd })
    : undefined;
  const take = { queue, owner: "w", txnId: transaction?.txnId, visibilityTimeoutSeconds: 600 };
  const [delivery] = (await queues.dequeue(take)) as [Delivery];
  const output: string[] = [];
  const say = (text: string): void => void output.push(text);
  const deps = {
    queues,
    clock,
    directory,
    watchdog,
    say,
    warn: say,
    command: ["sh", "-ec", script],
    commandEnvironment: () => process.env,
    linger: { ms: 600_000, graceMs: 200 },
    termGraceMs: 200,
    nackDelayMs: 0,
    maxDeliveries: 1,
  };
  const held = await FencedMessage.prepare(deps, delivery, clock.nowMs(), transaction);
  await new MessageWork(deps, held).done;
  const found = await queues.outcome({ queue, messageId }).catch(({ code }) => code);
  const done = { finished: expect.objectContaining({ state: "done", result }) };
  expect(found).toEqual(keepSeconds === 0 ? "outcome_not_found" : done);
  expect([output.length, readdirSync(directory)]).toEqual([warnings, []]);
});
