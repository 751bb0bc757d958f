/** Pieces of SQL that several parts of lockd write or must recognise. */

/**
 * Quotes text whatever `standard_conforming_strings` is. Drivers differ in their parameters, and
 * some replace `?`, `$1` or `:name` even inside quotes, so punctuation is written in hexadecimal.
 */
export function literal(text: string): string {
  const escaped = text.replace(
    /[^\w./\u0080-\uffff-]/g,
    (character) => `\\x${character.charCodeAt(0).toString(16).padStart(2, "0")}`,
  );
  return `E'${escaped}'`;
}

export function textArray(texts: readonly string[]): string {
  return `ARRAY[${texts.map(literal).join()}]::text[]`;
}

/** A column that makes this transaction's commit wait for the disk, and keeps stricter settings. */
export const synchronous = `CASE current_setting('synchronous_commit')
  WHEN 'off' THEN set_config('synchronous_commit', 'on', true) END AS sync`;

/**
 * Columns that make the later statements of this transaction use an index. lockd's tables fill and
 * empty faster than they are analysed, and with wrong statistics the planner reads a whole table
 * for each batch. A scan that it cannot avoid then looks so costly that it would be compiled, so
 * JIT is off too. These settings must not reach a transaction of the application.
 */
export const byIndex = `set_config('enable_seqscan', 'off', true) AS seqscan,
  set_config('enable_bitmapscan', 'off', true) AS bitmapscan,
  set_config('jit', 'off', true) AS jit`;

/** What creating an object fails with when another session has just done it. */
export const duplicateStates = ["23505", "42P06", "42P07", "42710"];

/** The first words of the statements that begin or end a transaction. A savepoint does neither. */
const controlWords =
  /^(abort|begin|commit|end|start|prepare transaction|rollback(?!( work| transaction)? to ))(?= )/;

/** The name of a statement that begins or ends a transaction, such as `COMMIT`. */
export function transactionControl(text: string): string | undefined {
  return controlWords.exec(`${firstWords(text).join(" ")} `)?.[0].toUpperCase();
}

/** The first three words in lower case, without comments. */
export function firstWords(text: string): string[] {
  const token = /--[^\n\r]*|\/\*|[\w$\u0080-\uffff]+/g;
  const words: string[] = [];
  for (let found = token.exec(text); found && words.length < 3; found = token.exec(text)) {
    if (found[0].startsWith("--")) continue;
    if (found[0] === "/*") token.lastIndex = commentEnd(text, token.lastIndex);
    else words.push(found[0].toLowerCase());
  }
  return words;
}

/** The end of the block comment that is open at `from`. Such comments nest in PostgreSQL. */
function commentEnd(text: string, from: number): number {
  let depth = 1;
  for (const { 0: bracket, index } of text.slice(from).matchAll(/\/\*|\*\//g)) {
    depth += bracket === "/*" ? 1 : -1;
    if (depth === 0) return from + index + bracket.length;
  }
  return text.length;
}
