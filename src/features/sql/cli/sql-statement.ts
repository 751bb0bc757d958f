/** The statement of `lockd sql`, which people often keep in a file. */
import { UsageError } from "../../../api/usage-error.ts";

/**
 * The text without a byte-order mark, which PostgreSQL would report as an invisible syntax error.
 * `flagWords` are the words before it. @throws UsageError for a file
 */
export function sqlStatement(text: string, flagWords: readonly string[]): string {
  if (
    flagWords.some((word) => /^(-f|--file)(=|$)/.test(word)) ||
    /^(-|@\S+|\S+\.sql)$/i.test(text)
  ) {
    throw new UsageError(
      'lockd sql takes one statement, not a file; write lockd sql "$(cat FILE)"',
    );
  }
  return text.replace(/^\ufeff/, "");
}
