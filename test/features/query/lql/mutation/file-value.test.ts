import { text } from "node:stream/consumers";
import { expect, test } from "vitest";
import { fileString } from "../../../../../src/features/query/lql/mutation/file-value.ts";

async function stored(bytes: Buffer): Promise<unknown> {
  const open = async function* () {
    yield bytes;
  };
  return JSON.parse(await text(fileString({ file: "f", mode: "auto" }, open)));
}

test.for([
  ["UTF-16 with a mark", Buffer.from("\ufeffä b\r\n", "utf16le"), "ä b\r\n"],
  ["UTF-8 with a control code", Buffer.from("\x1b[0m"), "\x1b[0m"],
  ["an empty file", Buffer.alloc(0), ""],
] as const)("file: stores %s as text", async ([, bytes, expected]) => {
  expect(await stored(bytes)).toBe(expected);
});

test.for([
  ["quiet samples", "fffe410001000200"],
  ["loud samples", "fffe10203040"],
  ["bytes that are not UTF-8", "4dfc6c6c6572"],
] as const)("file: stores %s as base64", async ([, hex]) => {
  const bytes = Buffer.from(hex, "hex");
  expect(await stored(bytes)).toBe(bytes.toString("base64"));
});
