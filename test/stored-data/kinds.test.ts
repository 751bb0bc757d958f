/** The fixtures of each release have every kind of record that `formats.md` lists for it. */
import { readdirSync, readFileSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { releases } from "../support/releases.ts";
import { partsOf } from "./archives.ts";
import { bundleName, storesOf } from "./fixture.ts";
import { recordsOf, unpacked } from "./opened.ts";
import { isSince } from "./samples/samples.ts";

const page = readFileSync(
  path.join(import.meta.dirname, "../../docs/reference/formats.md"),
  "utf8",
);

interface Kind {
  /** The start of its names. */
  readonly prefix: string;
  /** Empty for a record without an envelope. */
  readonly letter: string;
  /** NaN if it has no number of its own. */
  readonly format: number;
  readonly since: string;
}

/** The rows of the two tables of records. One without a name continues the row above. */
function documentedKinds(): Kind[] {
  const tables = page.slice(page.indexOf("### Data records"), page.indexOf("\n## Records"));
  const kinds: Kind[] = [];
  for (const row of tables.split("\n").filter((line) => /\| \d+\.\d+\.\d+ \|$/.test(line))) {
    const [, name = "", , letter = "", format, since = ""] = row
      .split("|")
      .map((cell) => cell.trim());
    const prefix = /`([^A-Z`]+)/.exec(name)?.[1] ?? kinds.at(-1)?.prefix ?? "";
    kinds.push({ prefix, letter: /`(.)`/.exec(letter)?.[1] ?? "", format: Number(format), since });
  }
  return kinds;
}

function isOfKind({ name, bytes }: { name: string; bytes: Uint8Array }, kind: Kind): boolean {
  if (!name.startsWith(kind.prefix)) return false;
  const text = Buffer.from(bytes).toString("latin1");
  if (kind.letter !== "" && text[1] !== kind.letter) return false;
  if (Number.isNaN(kind.format)) return true;
  return kind.format === (kind.letter ? bytes[2] : Number.parseInt(JSON.parse(text).v, 10));
}

const isOfIslands = ({ prefix, letter }: Kind): boolean =>
  prefix.startsWith(".lockd/tc/") || letter === "S";

/** A log has no clock of its own. */
const isOfDirectories = ({ prefix }: Kind): boolean => prefix === ".lockd/clock";

test.each(releases)("%s", async (release) => {
  const all = documentedKinds().filter(({ since }) => isSince(release, since));
  expect(all.length).toBeGreaterThan(8);
  // A store has one mark, in the highest format that it needs.
  const mark = all.findLast(({ prefix }) => prefix === ".lockd/restored");
  const kinds = all.filter((kind) => kind.prefix !== mark?.prefix || kind === mark);
  const missing = (records: Awaited<ReturnType<typeof recordsOf>>) => (kind: Kind) =>
    !records.some((record) => isOfKind(record, kind));

  const folder = unpacked(release, "stores");
  for (const { name, isLog, isEncrypted } of storesOf(release)) {
    const store = path.join(folder, name, "store");
    expect(readdirSync(path.join(store, isLog ? "shared-log/checkpoint" : "index"))).not.toEqual(
      [],
    );
    const encryption = isEncrypted ? { bundle: path.join(folder, bundleName) } : {};
    const wanted = kinds.filter((kind) => !isOfIslands(kind) && !(isLog && isOfDirectories(kind)));
    expect(wanted.filter(missing(await recordsOf(`disk://${store}`, encryption))), name).toEqual(
      [],
    );
  }
  if (!partsOf(release).includes("islands")) return;
  const islands = unpacked(release, "islands");
  // The killed server's last writes must be only in its journal.
  const database = readdirSync(`${islands}/0`).filter((file) => file.startsWith("lockd.db"));
  const bytes = Buffer.concat(database.map((file) => readFileSync(`${islands}/0/${file}`)));
  expect(bytes.includes("k/default/decided")).toBe(false);
  const records = [
    ...(await recordsOf(`disk://${islands}/0`)),
    ...(await recordsOf(`disk://${islands}/1`)),
  ];
  expect(kinds.filter(isOfIslands).filter(missing(records))).toEqual([]);
});
