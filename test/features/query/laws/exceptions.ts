/** The values for which a law does not hold, by the name of their row in docs/reference/lql.md. */
export const exceptedValues = {
  "leading sign": /^[+-][\d.]+$/,
  "trailing `++` or `--`": /(\+\+|--)$/,
  "quoted numbers": /^"(-?(0|[1-9]\d*)(\.\d+)?(e\d+)?|true|null)"$/i,
  null: /^null$/,
};

/** A filter for values as they are written after `=`. */
export function except(...names: (keyof typeof exceptedValues)[]) {
  return (written: string): boolean => !names.some((name) => exceptedValues[name].test(written));
}
