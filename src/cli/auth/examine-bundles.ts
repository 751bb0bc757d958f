/** `auth inspect` and `auth verify`. */
import { existsSync } from "node:fs";
import { exitCodes } from "../../api/error-registry.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { configDirectory } from "../../platform/home-directory.ts";
import { plainText } from "../../platform/text.ts";
import { certificatesIn } from "../../security/bundle.ts";
import { serialOf } from "../../security/certificate.ts";
import { Flags, optionalArg } from "../flags.ts";
import { type FormFlags, note, writeResult } from "../output/output.ts";
import { asLines, paragraphs } from "../output/plain-text.ts";
import { bundleFacts, factsText, mainCertificate } from "./bundle-facts.ts";
import { placeOf, type ServerPlaces, serverPlaces } from "./bundle-places.ts";
import { admissionOf, bundleProblems, issuerAmong } from "./bundle-problems.ts";
import { bundlesIn, type Family, families, familyOf, readBlocks } from "./read-bundle.ts";

export const kindArgs = { kind: optionalArg("default: all", { options: [...families] }) };

export const inFlag = (description: string) =>
  Flags.string({ description, multiple: true, multipleNonGreedy: true });

interface ExamineFlags extends FormFlags {
  readonly config?: string | undefined;
  /** The global flag; here it means the same as `--in`. */
  readonly bundle?: string | undefined;
  readonly in?: readonly string[] | undefined;
  readonly "server-in"?: string | undefined;
}

const titles: Readonly<Record<Family, string>> = { ca: "CA", server: "Server", client: "Client" };

function named(flags: ExamineFlags): string[] {
  return [flags.in ?? [], flags.bundle ?? []].flat();
}

/** The files of `--in`, else those of the config directory and the configured server bundle. */
function chosen(wanted: Family | undefined, flags: ExamineFlags, places: ServerPlaces) {
  if (named(flags).length > 0) {
    const files = named(flags).map((given) => placeOf(given, "a bundle", process.env));
    return files.map((file) => ({ file, family: wanted ?? familyOf(file) }));
  }
  return (wanted === undefined ? families : [wanted]).flatMap((family) => {
    const configured = family === "server" ? [places.bundle()].filter(existsSync) : [];
    const files = new Set([...bundlesIn(configDirectory(process.env), family), ...configured]);
    return [...files].map((file) => ({ file, family }));
  });
}

function noneFound(wanted: Family | undefined): string {
  return asLines(`No ${wanted === undefined ? "" : `${wanted} `}bundles found.`);
}

/** A damaged file among those that were found is shown as such; one that was named is an error. */
export async function inspectBundles(wanted: Family | undefined, flags: ExamineFlags) {
  const places = await serverPlaces(flags, process.env);
  const reports = chosen(wanted, flags, places).map(({ file, family }) => {
    const read = () => bundleFacts(file, readBlocks(file, family));
    const facts = named(flags).length === 0 ? orUndefined(read) : read();
    const problems = bundleProblems(file, family, { nowMs: Date.now() }).map(({ text }) => text);
    const own = problems.map((text) => text.replace(`${file}: `, () => ""));
    const text = facts === undefined ? `${plainText(problems.join())}\n` : factsText(facts, own);
    return { json: { path: file, ...facts, problems: own }, text };
  });
  const text = paragraphs(reports.map((report) => report.text)) || noneFound(wanted);
  await writeResult(
    flags,
    reports.map(({ json }) => json),
    text,
  );
}

/** @returns the exit code */
export async function verifyBundles(wanted: Family | undefined, flags: ExamineFlags) {
  const places = await serverPlaces(flags, process.env);
  const files = chosen(wanted, flags, places);
  const hasClients = files.some(({ family }) => family === "client");
  const admission = hasClients ? admissionFor(flags["server-in"], places) : undefined;
  const bundles = files.map(({ file, family }) => {
    const problems = bundleProblems(file, family, { nowMs: Date.now(), admission });
    return {
      path: file,
      kind: family,
      ok: problems.every(({ level }) => level !== "fail"),
      problems,
    };
  });
  const passed = bundles.every(({ ok }) => ok);
  const lines = bundles.filter(({ ok }) => ok).map(({ path, kind }) => verifiedLine(path, kind));
  await writeResult(
    flags,
    { passed, bundles },
    files.length === 0 ? noneFound(wanted) : lines.join(""),
  );
  for (const { level, text, fix } of bundles.flatMap(({ problems }) => problems)) {
    note(`${level === "fail" ? "failed" : "warning"}: ${text}`);
    note(`  fix: ${fix}`);
  }
  return passed ? 0 : exitCodes.verifyFailed;
}

/** A client's machine has no server bundle; its bundle is then checked by itself. */
function admissionFor(given: string | undefined, places: ServerPlaces) {
  const file = places.bundle(given);
  if (given !== undefined || existsSync(file)) return admissionOf(file, places);
  note(plainText(`note: without ${file} or --server-in, revocation is not checked`));
  return undefined;
}

function verifiedLine(file: string, family: Family): string {
  const blocks = readBlocks(file, family);
  const main = mainCertificate(blocks, file);
  const issuer = issuerAmong(certificatesIn(blocks, file), main) ?? main;
  const own = family === "ca" ? "" : `, ${family} serial ${serialOf(main)}`;
  const serials = `CA serial ${serialOf(issuer)}${own}`;
  return asLines(`${titles[family]} bundle ${plainText(file)} verified OK (${serials})`);
}
