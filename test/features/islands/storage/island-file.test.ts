import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { checkIslandName } from "../../../../src/api/island-name.ts";
import { type IslandList, withServer } from "../../../../src/features/islands/ports/island-list.ts";
import { IslandFile } from "../../../../src/features/islands/storage/island-file.ts";

function emptyFile(): IslandFile {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-island-file-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  return new IslandFile(directory);
}

const reopened = (file: IslandFile) => new IslandFile(path.dirname(file.path));
const add = (name: string) => (list: IslandList) =>
  withServer(list, { name, endpoint: `https://${name}:9341`, serials: ["0A"] });

test("writes nothing until there is a change, and loses none of concurrent ones", async () => {
  const file = emptyFile();
  await file.change((list) => list);
  expect(readdirSync(path.dirname(file.path))).toEqual([]);
  const names = ["ap", "eu", "sa", "us"];
  await Promise.all(names.map((name) => reopened(file).change(add(name))));
  const seen: IslandList[] = [];
  file.onChange = (list) => seen.push(list);
  await file.change((list) => list);
  expect(seen).toMatchObject([{ servers: names.map((name) => ({ name, serials: ["a"] })) }]);
});

test.each(["utf8", "utf16le"] as const)("reads %s with a byte-order mark and CRLF", (encoding) => {
  const file = emptyFile();
  const text = '\ufeff{\r\n"servers": [{"name": "us", "endpoint": "https://US:1/"}]\r\n}\r\n';
  writeFileSync(file.path, text, encoding);
  expect(reopened(file).current.servers).toMatchObject([{ name: "us", endpoint: "https://us:1" }]);
});

test.each([
  "",
  "null",
  "{}",
  '{"servers": [{"name": "us"',
  '{"servers": [{"name": "us"}]}',
  '{"servers": [{"name": "../us", "endpoint": "https://us"}]}',
  '{"servers": [], "revoked": ["xyz"]}',
])("refuses %j, names the file, and leaves it and the last list alone", async (text) => {
  const file = emptyFile();
  await file.change(add("eu"));
  writeFileSync(file.path, text);
  expect(() => reopened(file)).toThrow(`${file.path} is damaged`);
  await expect(file.change(add("us"))).rejects.toThrow(`${file.path} is damaged`);
  expect(readFileSync(file.path, "utf8")).toBe(text);
  expect(file.current.servers).toMatchObject([{ name: "eu" }]);
});

test("accepts only names that are safe as file names, in KEY@NAME and in a shell", () => {
  for (const name of ["a", "eu-north-1", "x".repeat(32)]) expect(checkIslandName(name)).toBe(name);
  const bad = ["", "EU", "1a", "-a", "a-", "a.b", "a/b", "a@b", "a\n", "x".repeat(33), "witness"];
  for (const name of bad) expect(() => checkIslandName(name, "--invite")).toThrow('--invite "');
});
