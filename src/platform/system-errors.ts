/**
 * Names the system errors that Node.js cannot, such as EDQUOT and ESTALE. Depending on the call, it
 * gives them the code "UNKNOWN" or "Unknown system error -122"; only their `errno` is right.
 */

const unknownCode = /^(UNKNOWN$|Unknown system error)/;
const unknownText = /^(UNKNOWN: unknown error|(Unknown system error -\d+(: )?)+)/;

export const quotaText = "EDQUOT: disk quota exceeded";

/** The system's name for such an error; undefined for any other error. */
export function missingCodeOf(error: unknown): string | undefined {
  const { code = "", errno = 0 } = (error ?? {}) as NodeJS.ErrnoException;
  if (!unknownCode.test(code)) return undefined;
  const numbers = process.getBuiltinModule("node:os").constants.errno;
  return Object.entries(numbers).find(([, number]) => number === -errno)?.[0];
}

/** An error's message, with the name that Node.js has left out. */
export function messageOf(error: unknown): string {
  const message = error instanceof Error ? error.message : String(error);
  const code = missingCodeOf(error);
  if (code === undefined) return message;
  return message.replace(unknownText, code === "EDQUOT" ? quotaText : code);
}
