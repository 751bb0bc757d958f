import { inspect } from "node:util";
import { expect, test } from "vitest";
import {
  isPinnedCa,
  newToken,
  parseToken,
  publicKeyText,
} from "../../../../src/features/islands/security/token.ts";
import { withoutSecrets } from "../../../../src/platform/text.ts";
import { TestCa } from "../../../support/certificates.ts";

const ca = (await TestCa.make()).issued.certificate;
const terms = { address: "eu.example.org:9341", kind: "island", expiresAtMs: 2e12 } as const;
const text = newToken(terms, ca);
const code = text.slice(terms.address.length + 1);
const keyOf = (one: string): string => publicKeyText(parseToken(one).key);

test("a token holds its terms, its CA and a key of its own", async () => {
  expect(parseToken(text)).toMatchObject(terms);
  expect(isPinnedCa(parseToken(text), ca)).toBe(true);
  expect(isPinnedCa(parseToken(text), (await TestCa.make()).issued.certificate)).toBe(false);
  expect(keyOf(newToken(terms, ca))).not.toBe(keyOf(text));
});

test.each([
  ["blanks", `  ${text}\t`],
  ["a mark, quotes and CRLF", `\ufeff"${text}"\r\n`],
  ["typographic quotes", `\u201c${text}\u201d`],
  ["a wrapped line", `${text.slice(0, 50)}\n  ${text.slice(50)}`],
  ["capitals", text.toUpperCase()],
  ["its command", `lockd tc join '${text}'\n`],
  ["another address", `[::1]:1/${code}`],
])("it is read with %s", (_, copied) => {
  expect(keyOf(copied)).toBe(keyOf(text));
});

test("every wrong, missing or added character of the code is noticed", () => {
  for (let at = terms.address.length + 1; at < text.length; at += 1) {
    const before = text.slice(0, at);
    const after = text.slice(at + 1);
    for (const wrong of [..."0cs9z"].filter((one) => one !== text[at])) {
      expect(() => parseToken(before + wrong + after)).toThrow("the token is mistyped");
    }
    expect(() => parseToken(before)).toThrow("the token is cut off");
    expect(() => parseToken(`${before}0${text.slice(at)}`)).toThrow("the token is too long");
  }
});

test.each([
  ["", "is empty"],
  [code, "does not have the form"],
  [`eu/${code}`, "does not begin with an address"],
  [`me@eu:1/${code}`, "does not begin with an address"],
  [`${text}/`, "does not have the form"],
])("an error names the problem and the command, and never the secret (%#)", (bad, problem) => {
  expect(() => parseToken(bad)).toThrow(new RegExp(`^the token ${problem}.*lockd tc invite`));
  expect(() => parseToken(bad)).not.toThrow(code.slice(30, 50));
  expect(inspect(parseToken(text), { depth: 9 })).not.toContain(code.slice(30, 50));
});

test("it is masked in the process title and in errors, and a bucket's name is not", () => {
  expect(withoutSecrets(`tc join ${text} -v`)).toBe("tc join eu.example.org:9341/*** -v");
  const store = `s3://minio:9000/${"s".repeat(63)}`;
  expect(withoutSecrets(store)).toBe(store);
});
