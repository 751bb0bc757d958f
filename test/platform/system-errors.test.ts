/** Every system error code that the sources test for is one that they can get. */
import { globSync, readFileSync } from "node:fs";
import { constants } from "node:os";
import path from "node:path";
import { getSystemErrorMap, getSystemErrorName } from "node:util";
import { expect, test } from "vitest";
import { codeOf } from "../../src/platform/files/sqlite-failure.ts";
import { messageOf } from "../../src/platform/system-errors.ts";

const root = path.join(import.meta.dirname, "../..");

/** Node.js makes up ENOTFOUND for a failed look-up. */
const given = new Set([...[...getSystemErrorMap().values()].map(([code]) => code), "ENOTFOUND"]);

/** Words in capitals that are no error codes. */
const otherWords = /^(ERR_|ECDSA$|ERROR$|END$|ENDPOINT$|ENCRYPTED$|ENROLMENT$|ETAG$|EXPIRE)/;

/** The words that stand alone in quotes or as alternatives of a pattern, as in `E(IO|BUSY)`. */
function codesIn(source: string): string[] {
  const code = source.replace(/^\s*(\/\/|\/?\*).*$/gm, "");
  const whole = code.match(/(?<=["|(/^])E[A-Z0-9_]{2,}(?=["|)/$])/g) ?? [];
  const groups = [...code.matchAll(/\bE\(([^)]+)\)/g)].flatMap(([, group = ""]) =>
    group.split("|"),
  );
  const ends = groups.filter((end) => /^[A-Z]+$/.test(end));
  return [...whole, ...ends.map((end) => `E${end}`)].filter((word) => !otherWords.test(word));
}

test("a code that Node.js does not give is a name of the system, and is read with codeOf", () => {
  const unnamed = globSync(["src/**/*.{ts,tsx}", "bin/*.*js"], { cwd: root }).flatMap((file) => {
    const source = readFileSync(path.join(root, file), "utf8");
    const usesCodeOf = /\b(codeOf|missingCodeOf|unless)\(/.test(source);
    return codesIn(source)
      .filter((code) => !given.has(code))
      .map((code) => ({ file, code, canMatch: usesCodeOf && code in constants.errno }));
  });
  expect(unnamed.filter(({ canMatch }) => !canMatch)).toEqual([]);
  expect(unnamed.map(({ code }) => code)).toEqual(expect.arrayContaining(["EDQUOT", "ESTALE"]));
});

test.for([
  ["EDQUOT", "EDQUOT: disk quota exceeded, write"],
  ["ESTALE", "ESTALE, write"],
] as const)("%s is named in both forms that Node.js gives it", ([name, message]) => {
  const errno = -constants.errno[name];
  const numbered = `Unknown system error ${errno}`;
  for (const [code, text] of [
    [numbered, numbered],
    ["UNKNOWN", "unknown error"],
  ]) {
    const error = Object.assign(new Error(`${code}: ${text}, write`), { code, errno });
    expect([codeOf(error), messageOf(error)]).toEqual([name, message]);
  }
});

test("other errors keep their code, whatever their errno", () => {
  const errno = -constants.errno.ENOSPC;
  expect(codeOf({ code: getSystemErrorName(errno), errno })).toBe("ENOSPC");
  expect(codeOf({ code: "ERR_FS_EISDIR", errno })).toBe("ERR_FS_EISDIR");
  expect(codeOf({ code: "UNKNOWN", errno: -4094 })).toBe("UNKNOWN");
  expect([codeOf(null), codeOf({ code: 14 }), messageOf("text")]).toEqual(["", "", "text"]);
});
