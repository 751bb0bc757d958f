/** Finds the cause in the report of a crashed program, and in an error that quotes its SQL. */

/** Shows that stderr has a stack trace, or an error of psql. */
const crash = /^(?:[ \t|]+(?:at |File ")|Node\.js v\d|goroutine \d|psql:|ERROR: {2}|FATAL ERROR:)/m;

/** What precedes the title of an error or of its cause, which may be indented. */
const titlePrefix =
  /^(?:Exception in thread ".*?" |Caused by: |psql:.*?:\d+: |\s+\[?cause\]?: |\s+\| )/;

/** Such as `TypeError: …`, `Declined [Error]: …` or `ERROR: …`. */
const errorTitle =
  /^(?:psql: |fatal |\w+ \[|\[)?[\w.$]*(?:error|exception|fatal|panic)(?:\]?:| \[|$)/i;

/** The next line that is not indented is a title, whatever the error is called. */
const beforeTitle = /^(?:\s+File "|\s*\^+$)/;

/** Python prints this between an error and the one that was raised from it. */
const pythonCause = /^The above exception was the direct cause.*/m;

const frame = /^\s+at /;

/** Lines of a report that add nothing to its title. */
const details = [
  /^(?:\s|[}\]]$|Node\.js v\d|\d+: 0x|npm (?:error|ERR!))/,
  /^(?:DETAIL|HINT|CONTEXT|QUERY|LINE \d+):|ERROR: +current transaction is aborted/,
  /^\(Background on this error/,
];

const isDetail = (line: string): boolean => details.some((detail) => detail.test(line));

/**
 * The last error in a command's stderr, which for Node.js and Java is the innermost cause.
 * Undefined unless the text has a stack trace or an error of psql.
 */
export function crashCause(stderr: string): string | undefined {
  if (!crash.test(stderr)) return undefined;
  const [before, last] = stderr.split(pythonCause).slice(-2).map(lastErrorIn);
  if (before === undefined || last === undefined) return last ?? before;
  return last.includes(before.replace(/^\S+: /, "")) ? last : `${last}: ${before}`;
}

function lastErrorIn(stderr: string): string | undefined {
  const lines = stderr.split(/\r?\n/).filter((line) => line.trim() !== "");
  const report = lines.slice(lastTitleIn(lines) ?? lines.length);
  if (report.length === 0) return undefined;
  // A message of several lines ends at the first frame.
  const frameAt = report.findIndex((line) => frame.test(line));
  const message = report.splice(0, Math.max(1, frameAt)).join(" ").replace(titlePrefix, "").trim();
  const cause = causeAfterStatement(message) ?? message;
  // The program may have survived that error, and have failed for another reason.
  const last = report.at(-1);
  return last === undefined || isDetail(last) ? cause : `${cause}; ${last}`;
}

function lastTitleIn(lines: readonly string[]): number | undefined {
  let titleAt: number | undefined;
  let isTitleDue = false;
  for (const [at, line] of lines.entries()) {
    const isListed = lines[at - 1]?.endsWith("[errors]: [") === true;
    const text = isListed ? line.trim() : line.replace(titlePrefix, "");
    if (beforeTitle.test(line)) isTitleDue = true;
    else if (!isDetail(text)) {
      const beginsTrace =
        frame.test(lines[at + 1] ?? "") && (titleAt === undefined || text !== line);
      if (isTitleDue || beginsTrace || errorTitle.test(text)) titleAt = at;
      isTitleDue = false;
    } else if (!/^\s/.test(line)) isTitleDue = false;
  }
  return titleAt;
}

/** A statement's verb, and soon after it a character that a sentence would hardly have there. */
const statement = new RegExp(
  String.raw`(?:^|:\s)(?:\s*(?:/\*|--)[^]{0,300}?)?\s*\(?` +
    String.raw`(?:select|insert\s+(?:\w+\s+){0,2}into|update\s+(?:\S+\s+){1,3}set|` +
    String.raw`delete\s+from|with\s+(?:\S+\s+){1,2}as|(?:create|alter|drop)\s+table)` +
    String.raw`\s[^:]{0,200}?["\x60(=*$]`,
  "i",
);

/** What precedes the statement in a message such as Drizzle's `Failed query: select …`. */
export function withoutStatement(message: string): string {
  const at = message.search(/(?<=Failed query): /);
  return message.slice(0, at < 0 ? statement.exec(message)?.index : at);
}

/** A message of the form `STATEMENT - CAUSE`, as Knex writes it, without its statement. */
export function causeAfterStatement(message: string): string | undefined {
  const head = withoutStatement(message);
  if (head === message || /query( failed)?$/i.test(head)) return undefined;
  // Values in the statement and in the cause can contain the separator too.
  const rest = message.slice(head.length);
  const blank = (text: string): string => "_".repeat(text.length);
  const unquoted = rest.replace(/\\./g, blank).replace(/'[^']*'|"[^"]*"/g, blank);
  const at = unquoted.lastIndexOf(" - ");
  if (at < 0) return undefined;
  const cause = rest.slice(at + " - ".length);
  return head === "" ? cause : `${head}: ${cause}`;
}
