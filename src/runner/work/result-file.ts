/** The file in which a command leaves the result of its job. */
import { readFile, stat } from "node:fs/promises";
import { resultBytesMax } from "../../api/job-outcomes.ts";
import { JsonText, parsePassThrough, printJson } from "../../api/json-text.ts";
import { reasonOf } from "../../api/usage-error.ts";
import { readText } from "../../platform/bytes/text-encoding.ts";

export const resultFileVariable = "LOCKD_QUEUE_RESULT_FILE";

/** Indentation and UTF-16 make a file longer than its result. */
const fileBytesMax = 16 * resultBytesMax;

export type WrittenResult = { readonly json: JsonText } | { readonly problem: string };

/** Undefined if the file is missing or blank. Never rejects. */
export async function readResultFile(file: string): Promise<WrittenResult | undefined> {
  try {
    const found = await stat(file);
    // Reading a pipe might never end.
    if (!found.isFile()) return { problem: `$${resultFileVariable} is not a regular file` };
    if (found.size > fileBytesMax) {
      return { problem: `it has ${found.size} bytes, more than ${resultBytesMax}` };
    }
    const text = readText(await readFile(file), `$${resultFileVariable}`).trim();
    if (text === "") return undefined;
    // `parsePassThrough` trusts its input.
    JSON.parse(text);
    return { json: new JsonText(printJson(parsePassThrough(text))) };
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
    return {
      problem: `${error instanceof SyntaxError ? "it is not JSON: " : ""}${reasonOf(error)}`,
    };
  }
}
