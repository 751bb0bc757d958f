import { JsonText } from "../api/json-text.ts";
import { UsageError } from "../api/usage-error.ts";
import { BaseCommand } from "../cli/base-command.ts";
import { Flags, requiredArg } from "../cli/flags.ts";
import { parseFailure } from "../cli/grammar.ts";
import { commandInput, nonEmpty } from "../cli/input/input.ts";
import { limitedText } from "../cli/input/input-text.ts";
import { ownWords } from "../cli/output/eval-output.ts";
import { jsonText, writeOut } from "../cli/output/output.ts";
import { asLines } from "../cli/output/plain-text.ts";
import { sqlStatement } from "../features/sql/cli/sql-statement.ts";
import { limitSize, readAll } from "../platform/bytes/chunks.ts";
import { describeFailure } from "../platform/text.ts";
import {
  requestBytesMax,
  requestTooLarge,
  sendSql,
  supervisorSocket,
} from "../runner/sql/sql-socket.ts";

export default class Sql extends BaseCommand {
  static override summary = "Run an SQL statement in the transaction of lockd run or lockd work";
  static override description =
    "Works in the command of a run or worker with --postgres, and is committed with its keys " +
    "and messages. The words after TEXT are the values of $1, $2 and so on, whatever they begin " +
    "with, so flags go before TEXT; only a last --json that TEXT has no $N for is a flag. " +
    "Each row is printed as a line of JSON; --json prints one " +
    "document with `command`, `row_count` and `rows`. Booleans, integers, floats and json are " +
    "JSON values; bigint, numeric and all other types are PostgreSQL's text. After an error of " +
    "lockd sql nothing is committed, even if the command ends with 0. But a lockd sql that is " +
    "killed before it has sent its statement goes unnoticed, so begin scripts with `set -e`.";
  static override usage = "sql [FLAGS] TEXT [PARAMETER...]";
  static override examples = [
    "lockd sql 'INSERT INTO orders VALUES ($1, $2)' 17 \"$item\"",
    "lockd sql 'SELECT id FROM orders' | jq -r .id",
    "lockd sql --null '' 'UPDATE orders SET note = $1' \"$note\"",
    "lockd sql --param-file - 'INSERT INTO events VALUES ($1, $2)' \"$id\"",
    "lockd sql --binary --param-file photo.jpg 'INSERT INTO photos VALUES ($1)'",
    "lockd sql --json 'DELETE FROM orders WHERE done' | jq .row_count",
  ];
  static override strict = false;
  static override args = { text: requiredArg("one SQL statement") };
  static override flags = {
    null: Flags.string({ description: "a PARAMETER that equals WORD is NULL", helpValue: "WORD" }),
    "param-file": Flags.string({
      helpValue: "FILE",
      multiple: true,
      multipleNonGreedy: true,
      description: "file with one more parameter, after the others; - for stdin; repeatable",
    }),
    binary: Flags.boolean({ description: "the files are values of type bytea, not text" }),
  };

  override async run(): Promise<void> {
    // `launch` has put `--` before the text.
    const end = ownWords(this.argv).length + 2;
    if (ownWords(this.argv).some((word) => /^--postgres(=|$)/.test(word))) {
      throw new UsageError("--postgres belongs on the lockd run or lockd work around lockd sql");
    }
    const text = sqlStatement(this.argv[end - 1] ?? "", ownWords(this.argv));
    const { flags } = await this.parse(Sql, this.argv.slice(0, end));
    supervisorSocket(process.env);
    const parameters = this.argv.slice(end).map((word) => (word === flags.null ? null : word));
    let left = requestBytesMax;
    for (const file of flags["param-file"] ?? []) {
      const { name, stream } = commandInput(file, "give it as a PARAMETER after TEXT");
      const source = file === "-" ? await nonEmpty(stream(), name) : stream();
      const value = flags.binary
        ? `\\x${Buffer.from(await readAll(limitSize(source, left / 2, requestTooLarge))).toString("hex")}`
        : await limitedText(source, name, left, requestTooLarge);
      left -= Buffer.byteLength(value);
      parameters.push(value);
    }
    const { rows, ...result } = await sendSql({ text, parameters }, process.env);
    if (flags.json) await writeOut(jsonText({ ...result, rows: new JsonText(`[${rows}]`) }));
    else await writeOut(asLines(rows));
  }

  /** A script without `set -e` goes on, so the supervisor must learn of every failure. */
  protected override async reportFailure(failed: unknown): Promise<void> {
    await super.reportFailure(failed);
    const { code: error, detail } = describeFailure(parseFailure(failed, this.context.id));
    await sendSql({ error, detail }, process.env).catch(() => {});
  }
}
