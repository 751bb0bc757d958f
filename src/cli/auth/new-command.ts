/** What the four `auth new` commands share. */

import path from "node:path";
import { plainText } from "../../platform/text.ts";
import type { CaBundle } from "../../security/bundle.ts";
import type { Given } from "../flags.ts";
import { type FormFlags, note, writeResult } from "../output/output.ts";
import { asLines } from "../output/plain-text.ts";
import { bundleFacts } from "./bundle-facts.ts";
import { type BundleKind, fileFor, placeOf, targetOf } from "./bundle-places.ts";
import type { Written } from "./new-bundles.ts";
import { readCa } from "./read-bundle.ts";
import { blocksAt, changeBundlesIn } from "./save-bundle.ts";
import type { caInFlag, newFlags } from "./terms.ts";

type NewFlags = Given<ReturnType<typeof newFlags> & typeof caInFlag> & FormFlags;

const names: Readonly<Record<BundleKind, string>> = {
  ca: "ca bundle",
  server: "server bundle",
  client: "client certificate",
  "tc-client": "tc client certificate",
};

/** Chooses the file, has `write` fill it, and reports it. */
export async function issueInto(
  kind: BundleKind,
  flags: NewFlags,
  write: (file: string, ca: () => CaBundle) => Promise<Written>,
): Promise<void> {
  const target = targetOf(flags, kind, process.env);
  const caFile = () => placeOf(flags["ca-in"], "ca.pem", process.env);
  // Fails before a directory is made for nothing.
  if (kind !== "ca") readCa(caFile());
  const caution = kind === "ca" ? ", and a new CA means new bundles for everybody" : "";
  const { file, notes } = await changeBundlesIn(path.dirname(target.file), () =>
    write(fileFor(target, caution), () => readCa(caFile())),
  );
  const from = kind === "server" ? [`ca certificate referenced from ${caFile()}`] : [];
  const text = asLines([`${names[kind]} written to ${file}`, ...from]);
  await writeResult(flags, bundleFacts(file, blocksAt(file)), text);
  const numbered = file === target.file ? [] : [numberedNote(kind, target.file)];
  for (const line of [...numbered, ...notes]) note(`note: ${plainText(line)}`);
}

function numberedNote(kind: BundleKind, usual: string): string {
  const effect =
    kind === "server"
      ? "and a server here goes on using it"
      : "so commands here need --bundle until one of them is moved away";
  return `${usual} is there too, ${effect}; --force would have replaced it`;
}
