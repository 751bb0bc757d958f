/** Values as people have them, each as the text that they would type. */
import { fc } from "../../../support/seeded-fc.ts";

/** Writes a number of cents, or of any other unit with `places` decimal places. */
export function decimal(units: bigint, places: number): string {
  const digits = `${units < 0n ? -units : units}`.padStart(places + 1, "0");
  const fraction = places === 0 ? "" : `.${digits.slice(-places)}`;
  return `${units < 0n ? "-" : ""}${digits.slice(0, digits.length - places)}${fraction}`;
}

const price = fc.bigInt(-500n, 5_000n).map((tens) => decimal(tens * 10n, 2));

const version = fc
  .array(fc.constantFrom(0, 1, 3, 10, 20), { minLength: 2, maxLength: 3 })
  .map((parts) => parts.join("."));

export const longId = fc.bigInt(10n ** 17n, 9n * 10n ** 18n).map(String);

const id = fc.oneof(longId, fc.uuid(), fc.constantFrom("007", "1234e56", "YQ==", "+4712345678"));

export const name = fc.constantFrom(
  ...[
    "Ada",
    "O'Brien",
    "d'Arc",
    "can't",
    "Smith, John",
    "ÉMILE",
    "Straße",
    "e\u0301",
    "東京",
    "😀",
  ],
);

const phrase = fc.constantFrom(
  ...["C++", "-----END KEY-----", "--force", "-5 °C", "50%", "a=b", "a|b", "{x}", 'say "hi"'],
  ...["rock and roll", "https://example.com/a?b=1&c=2#d", "C:\\new", "Note:\u00a0x", "# title"],
  ...["null", "True", "NO", "12:30", "2025-03-01", "2025-03-01T10:00:00Z", "- item", "key: value"],
);

export const oneLine = fc.oneof(price, version, id, name, phrase);

const indentedLine = fc
  .tuple(fc.constantFrom("", "", " ", "    ", "\t"), fc.array(oneLine, { maxLength: 15 }))
  .map(([indent, words]) => indent + words.join(" "));

const severalLines = fc
  .tuple(fc.array(indentedLine, { maxLength: 4 }), fc.constantFrom("\n", "\r\n"))
  .map(([lines, end]) => lines.join(end));

export const anyText = fc.oneof(oneLine, severalLines);

export function quoted(text: string): string {
  return `"${text.replace(/["\\]/g, "\\$&")}"`;
}
