import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { build } from "esbuild";
import { afterAll, beforeAll, expect, test } from "vitest";
import { billOfMaterials, bundledPackages } from "../../scripts/bundled-packages.ts";

const project = mkdtempSync(path.join(tmpdir(), "lockd-bundled-"));
afterAll(() => rmSync(project, { recursive: true, force: true }));

function install(place: string, version: string, code = "export default Math.random();"): void {
  const folder = path.join(project, "node_modules", place);
  const manifest = { name: place.split("node_modules/").at(-1), version, license: "MIT OR ISC" };
  mkdirSync(folder, { recursive: true });
  writeFileSync(path.join(folder, "package.json"), JSON.stringify(manifest));
  writeFileSync(path.join(folder, "index.js"), code);
}

beforeAll(() => {
  const parent = 'import leaf from "leaf"; import unused from "unused"; export default leaf + 1;';
  install("leaf", "2.0.0");
  install("unused", "1.0.0", "export default 1;");
  for (const name of ["@scope/parent", "parent"]) {
    install(name, "1.0.0+7", parent);
    install(`${name}/node_modules/leaf`, "1.0.0");
  }
});

/** Makes one bundle of each package. */
async function billOf(root: string, names: readonly string[]): Promise<string> {
  const options = { absWorkingDir: root, bundle: true, write: false, metafile: true } as const;
  const metafiles = await Promise.all(
    names.map(async (name) => (await build({ ...options, entryPoints: [name] })).metafile),
  );
  return billOfMaterials({ name: "app", version: "3.0.0" }, bundledPackages(root, metafiles));
}

test("lists once each version that has code in any bundle", async () => {
  const { components } = JSON.parse(await billOf(project, ["parent", "leaf", "@scope/parent"]));
  expect(components).toMatchObject([
    { purl: "pkg:npm/%40scope/parent@1.0.0%2B7", name: "@scope/parent", version: "1.0.0+7" },
    { purl: "pkg:npm/leaf@1.0.0", licenses: [{ expression: "MIT OR ISC" }] },
    { purl: "pkg:npm/leaf@2.0.0" },
    { purl: "pkg:npm/parent@1.0.0%2B7" },
  ]);
});

test("another directory and order, with linked packages, give the same bytes", async () => {
  const copy = path.join(project, "copy");
  mkdirSync(copy);
  symlinkSync(path.join(project, "node_modules"), path.join(copy, "node_modules"));
  expect(await billOf(copy, ["leaf", "parent"])).toBe(await billOf(project, ["parent", "leaf"]));
});
