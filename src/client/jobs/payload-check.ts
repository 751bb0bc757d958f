/** Checks the payloads of a typed queue with its schema. */
import { LockdConfigError } from "../../api/errors.ts";
import { invalidOption } from "../arguments/argument-checks.ts";
import { pathText } from "../calls/lost-data.ts";
import type { PayloadSchema, SchemaIssue } from "./typed-queue-types.ts";

/** Issues that an error names; a wrong list may have one for each of its items. */
const namedIssuesMax = 5;

const dateAdvice =
  "JSON has dates as text, so the schema must convert them, as z.coerce.date() does";

export function wrongPayload(queue: string, why: string, cause?: unknown): LockdConfigError {
  const text = `wrong payload for ${queue}: ${why}`;
  return new LockdConfigError("invalid_payload", text, cause === undefined ? {} : { cause });
}

/**
 * The schema's output. This is synchronous, because otherwise a transaction could commit before an
 * enqueue that nobody awaits has joined it.
 * @param name stands for the value in errors, such as `payload`
 * @throws LockdConfigError with code invalid_payload, or invalid_option for an asynchronous schema
 */
export function checkedPayload<Payload>(
  { queue, schema }: { readonly queue: string; readonly schema: PayloadSchema<Payload> },
  value: unknown,
  name: string,
): Payload {
  const result = schema["~standard"].validate(value);
  if ("then" in result) {
    result.then(undefined, () => {});
    // zod also returns a promise if a transform or a refinement has thrown.
    throw invalidOption(
      `the schema of ${queue} is asynchronous, or one of its functions has thrown`,
    );
  }
  if (result.issues === undefined) return result.value;
  const texts = result.issues.slice(0, namedIssuesMax).map((issue) => issueText(name, issue));
  if (result.issues.length > texts.length)
    texts.push(`${result.issues.length - texts.length} more`);
  throw wrongPayload(queue, texts.join("; "));
}

/** Such as `payload.items[2].price: expected a number`. */
function issueText(name: string, issue: SchemaIssue): string {
  const keys = Array.from(issue.path ?? [], (step) => (typeof step === "object" ? step.key : step));
  const advice = refusesDateAsText(issue) ? ` (${dateAdvice})` : "";
  return `${name}${pathText(keys)}: ${issue.message}${advice}`;
}

/** Reads fields that the issues of zod and valibot have beyond the standard. */
function refusesDateAsText(issue: SchemaIssue): boolean {
  const { expected, received } = issue as { expected?: unknown; received?: unknown };
  if (expected !== "date" && expected !== "Date") return false;
  return !String(received).includes("Invalid Date");
}
