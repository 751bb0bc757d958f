/**
 * What a thrown value says about itself. Only messages and stacks are read, because the other
 * fields of an error can hold credentials. Every read may throw: it may be a getter or a proxy.
 */
import { consumerStartTitle, placeOf } from "../../api/error-lines.ts";
import { causeAfterStatement } from "../../api/failure-causes.ts";
import { beginningOf, errorInfo } from "../../api/last-error.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { withoutSureKeys } from "../../api/secrets.ts";
import { withoutCredentials } from "../../platform/text.ts";

/** Errors that are looked at below a thrown one, through `cause` and `errors`. */
const causesMax = 10;

/** Frames of one error. Node.js records 10 by default. */
const framesMax = 20;

/** Characters of a cause, and of a line of a stack. */
const lineLengthMax = 500;

function fieldOf(value: unknown, name: string): unknown {
  return orUndefined(() => (value as Readonly<Record<string, unknown>>)[name]);
}

function textOf(value: unknown, name: string): string {
  const field = fieldOf(value, name);
  return typeof field === "string" ? field : "";
}

/** A consumer looks at the class and code of an error. If even that throws, its text stands in. */
export function inspectable(error: unknown): unknown {
  const facts = orUndefined(() => [error instanceof Error, Object(error).code]);
  return facts === undefined ? errorInfo(error).message : error;
}

/** As `errorInfo`, but without passwords, and with the message of an object that is no `Error`. */
export function thrownInfo(error: unknown): ReturnType<typeof errorInfo> {
  const info = errorInfo(error);
  const own = textOf(error, "message");
  return { ...info, message: withoutPasswords(info.message.endsWith(own) ? info.message : own) };
}

/** The different messages of the errors below `error`, nearest first. */
export function causeMessages(error: unknown): string[] {
  const texts = causesOf(error).map((cause) => {
    if (Object(cause) !== cause) return String(cause);
    // An AggregateError often has no message, and its code only repeats what its errors say.
    return textOf(cause, "message") || (errorsOf(cause).length > 0 ? "" : textOf(cause, "code"));
  });
  // A long message is cut when it is stored, and would lose a cause at its end.
  const own = causeAfterLongStatement(textOf(error, "message")) ?? "";
  const all = [own, ...texts.map((text) => causeAfterLongStatement(text) ?? text)];
  return [...new Set(all.map((text) => shortLine(masked(text))))].filter((text) => text !== "");
}

function causeAfterLongStatement(message: string): string | undefined {
  return message.length > lineLengthMax ? causeAfterStatement(message) : undefined;
}

function causesOf(error: unknown): unknown[] {
  const found = new Set([error]);
  // The loop also visits what it adds.
  for (const outer of found) {
    for (const inner of [fieldOf(outer, "cause"), ...errorsOf(outer)]) {
      if (inner !== undefined && inner !== null && found.size <= causesMax) found.add(inner);
    }
  }
  return [...found].slice(1);
}

function errorsOf(error: unknown): readonly unknown[] {
  const errors = fieldOf(error, "errors");
  const length = orUndefined(() =>
    Array.isArray(errors) ? Math.min(errors.length, causesMax) : 0,
  );
  return Array.from({ length: length ?? 0 }, (_, at) => fieldOf(errors, String(at)));
}

/**
 * The lines of the stack of `error`, and of those causes whose frames name further places.
 * @param start an error made where the consumer was started. It stands in when no frame names the
 * program's own code: a failed `fetch` has no frames at all.
 */
export function stackLines(error: unknown, start?: Error): string[] {
  const lines = linesOf(error);
  for (const cause of causesOf(error)) {
    const [title, ...frames] = linesOf(cause);
    const added = frames.filter((frame) => !lines.includes(frame));
    if (added.some(placeOf)) lines.push(`Caused by: ${title}`, ...added);
  }
  const isPlaced = lines.some((line) => placeOf(line)?.includes("node_modules") === false);
  if (lines.length === 0 || isPlaced || start === undefined) return lines;
  return [...lines, consumerStartTitle, ...linesOf(start).slice(1)];
}

/** The first line of a stack and its frames; nothing without a stack. */
function linesOf(error: unknown): string[] {
  const stack = textOf(error, "stack");
  if (stack === "") return [];
  // A message may quote the stack of another program, whose frames are not this error's.
  const message = textOf(error, "message");
  const messageAt = stack.indexOf(": ") + 2;
  const rest = stack.startsWith(message, messageAt)
    ? stack.slice(messageAt + message.length)
    : stack;
  const frames = rest.match(/(?<=\n) +at .*/g)?.slice(0, framesMax) ?? [];
  // The stack's own first line still has a message that the program has since redacted.
  const title = `${textOf(error, "name") || "Error"}: ${message}`.replace(/: $|\n.*/s, "");
  return [title, ...frames].map((line) => shortLine(masked(line)));
}

export function shortLine(text: string): string {
  return text.length > lineLengthMax ? `${beginningOf(text, lineLengthMax - 1)}…` : text;
}

/** Call this before a text is cut: half a URL cannot be recognized. */
export function masked(text: string): string {
  return withoutCredentials(withoutSureKeys(withoutPasswords(text)));
}

/**
 * Masks the passwords of URLs, and nothing else. A password that was not encoded may contain `/` or
 * `@`, and is often why a connection has failed. Each pattern is tried once for each URL, so that
 * the time is linear.
 */
function withoutPasswords(text: string): string {
  const [start, ...urls] = text.split("://");
  const login = /^([^\s:/"[]*:)(?!\d+[/?#',)\]>])[^\s"]*@/;
  const joined = [start, ...urls.map((url) => url.replace(login, "$1***@"))].join("://");
  return joined.replace(/([?&;](?:ssl)?password=)[^\s&"']+/gi, "$1***");
}
