import { expect, test } from "vitest";
import { formatPem, type PemBlock, parsePem } from "../../src/security/pem.ts";
import { fc } from "../support/seeded-fc.ts";

const blocks: PemBlock[] = [
  { label: "ONE THING", headers: {}, bytes: Buffer.alloc(100, 7) },
  { label: "OTHER", headers: { Name: "a/b: c", Version: "2" }, bytes: Buffer.from("x") },
];
const text = formatPem(blocks);

test("blocks are written in lines of 64, headers first, with nothing between them", () => {
  const lengths = text.split("\n").map((line) => line.length);
  expect(lengths.slice(1, 4)).toEqual([64, 64, 8]);
  expect(text).toContain(
    "-----END ONE THING-----\n-----BEGIN OTHER-----\nName: a/b: c\nVersion: 2\n\neA==\n",
  );
  expect(text.endsWith("-----END OTHER-----\n")).toBe(true);
});

test("any bytes come back as they were written", async () => {
  const property = fc.property(fc.uint8Array({ maxLength: 300 }), (bytes) => {
    const written = [{ label: "A", headers: {}, bytes: Buffer.from(bytes) }];
    expect(parsePem(formatPem(written), "f")).toEqual(written);
  });
  await fc.assert(property);
});

test.each([
  ["with CRLF", text.replaceAll("\n", "\r\n")],
  ["with a byte-order mark", Buffer.from(`\ufeff${text}`)],
  ["with a byte-order mark in a string", `\ufeff${text}`],
  ["as UTF-16", Buffer.from(`\ufeff${text}`, "utf16le")],
  ["as big-endian UTF-16", Buffer.from(`\ufeff${text}`, "utf16le").swap16()],
  ["indented, as in a YAML file", text.replace(/^/gm, "    ")],
  ["with text around the blocks", `subject=CN = x\n${text.replace("-\n-", "-\nnote\n-")}bye`],
  ["without its last line feed", text.trimEnd()],
])("a file saved %s is read", (_how, content) => {
  expect(parsePem(content, "f")).toEqual(blocks);
});

test.each([
  ["cut off", text.slice(0, -25), "f: its OTHER block is cut off"],
  ["missing a character", text.replace("eA==", "e=="), "f: its OTHER block is damaged"],
  ["missing the end of a block", text.replace("-----END ONE THING-----\n", ""), "ONE THING"],
  ["missing the start of a block", text.replace("-----BEGIN OTHER", "BEGIN"), "BEGIN line"],
  [
    "joined with UTF-16",
    Buffer.concat([Buffer.from(text), Buffer.from(text, "utf16le")]),
    "UTF-16",
  ],
  ["indented with hard spaces", Buffer.from(text.replace(/^/gm, "\xa0"), "latin1"), "not UTF-8"],
  ["UTF-16 without a mark", Buffer.from(text, "utf16le"), "UTF-16"],
  ["DER", Buffer.from([0x30, 0x82, 1, 0]), "not a PEM file but DER"],
  ["half of UTF-16", Buffer.from(`\ufeff${text}`, "utf16le").subarray(0, 41), "UTF-16"],
])("a file that is %s is refused, not read in part", (_how, content, message) => {
  expect(() => parsePem(content, "f")).toThrow(message);
});
