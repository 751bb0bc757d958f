/** `lockd auth new`: its flags, the certificate options that they give, and its output. */
import { existsSync } from "node:fs";
import { isIP } from "node:net";
import path from "node:path";
import { domainToASCII } from "node:url";
import { UsageError } from "../../api/usage-error.ts";
import { plainText } from "../../platform/text.ts";
import { listItems } from "../../platform/values.ts";
import { type CaBundle, type KeyType, keyTypes } from "../../security/bundle.ts";
import { readCa } from "../../security/bundle-file.ts";
import type { BundleKind } from "../../security/certificate.ts";
import {
  type Claims,
  claimsFrom,
  isClaimable,
  type Perm,
  perms,
  wildcard,
} from "../../security/claims.ts";
import { bundleInfo } from "../../security/inspect-bundle.ts";
import type { CertificateOptions } from "../../security/issue.ts";
import type { WrittenBundle } from "../../security/issue-bundle.ts";
import { invalidBundle } from "../../security/pem.ts";
import { type BundleTarget, blocksAt, fileFor } from "../../security/save-bundle.ts";
import { Flags, outputFlag, type ParsedFlags } from "../flags.ts";
import { msUntil } from "../input/dates.ts";
import { type FormatFlags, note, writeResult } from "../output/output.ts";
import { asLines } from "../output/plain-text.ts";
import { resolveConfigPath } from "./bundle-paths.ts";

/** X.509 allows no longer common name. */
const commonNameLengthMax = 64;

/** A certificate's validity has a resolution of one second. */
const validForMsMin = 1_000;

export function newFlags(kind: BundleKind) {
  const numbered = kind === "ca" ? "" : `, then ${kind}02.pem and so on`;
  return {
    out: Flags.string({
      description: `file to write; default <config-dir>/${kind}.pem${numbered}`,
    }),
    cn: Flags.string({ description: "common name of the certificate", default: `lockd-${kind}` }),
    "valid-for": Flags.string({
      description: "validity: a duration such as 365d, or the date on which it ends",
      default: kind === "ca" ? "87600h" : "8760h",
    }),
    "key-type": Flags.option({
      options: keyTypes,
      description:
        kind === "ca"
          ? "p256 for TLS libraries without Ed25519; default ed25519"
          : "default: that of the CA",
    })(),
    force: Flags.boolean({ description: "replace the file if it exists" }),
    output: outputFlag("text", "json"),
  };
}

export const caInFlag = {
  "ca-in": Flags.string({ description: "CA bundle that signs; default <config-dir>/ca.pem" }),
};

/** @throws UsageError */
export function certificateOptionsOf(
  flags: { cn: string; "valid-for": string; "key-type"?: KeyType | undefined },
  nowMs: number,
): CertificateOptions {
  const commonName = flags.cn.trim();
  if (!new RegExp(`^\\P{C}{1,${commonNameLengthMax}}$`, "u").test(commonName)) {
    throw new UsageError(`--cn must be 1 to ${commonNameLengthMax} printable characters`);
  }
  const validForMs = msUntil(flags["valid-for"], "--valid-for", nowMs);
  if (validForMs < validForMsMin) throw new UsageError("--valid-for must be 1s or more");
  return { commonName, nowMs, validForMs, keyType: flags["key-type"] };
}

/** The items of a flag that may be repeated and may hold commas. */
function itemsOf(provided: readonly string[], flag: string): string[] {
  const filled = listItems(provided);
  // Most likely an unset shell variable; the default would not be what was meant.
  if (provided.length > 0 && filled.length === 0) throw new UsageError(`${flag} is empty`);
  return filled;
}

/** Host names in ASCII, then IP addresses. @throws UsageError */
export function hostsOf(provided: readonly string[] = []): string[] {
  const hosts = [...new Set(itemsOf(provided, "--hosts").map(hostOf))];
  return hosts.sort((one, other) => isIP(one) - isIP(other));
}

function hostOf(text: string): string {
  const address = text.replace(/^\[(.*)\]$/, "$1");
  if (isIP(address) === 4) return address;
  // URL parsing rewrites `::ffff:1.2.3.4` in hex, because the certificate library cannot read the
  // dotted part.
  if (isIP(address) === 6 && !address.includes("%"))
    return domainToASCII(`[${address}]`).slice(1, -1);
  const name = /[/:?#\\]/.test(text) ? "" : domainToASCII(text);
  if (isIP(name) === 0 && /^(\*|[\w-]{1,63})(\.[\w-]{1,63})*$/.test(name)) return name;
  throw new UsageError(`--hosts "${text}" must be a host name or an IP address, without a port`);
}

export const claimFlags = {
  namespace: Flags.string({
    char: "n",
    description: "rights, as NAME[=r|w|rw], several with commas; default default=rw",
    multiple: true,
  }),
  "read-all": Flags.boolean({ description: "may read in every namespace" }),
  "write-all": Flags.boolean({ description: "may write in every namespace" }),
  "rw-all": Flags.boolean({ description: "may read and write in every namespace" }),
};

export type ClaimFlags = ParsedFlags<typeof claimFlags>;

/** `default=rw` if none is given. @throws UsageError */
export function claimsOf(flags: ClaimFlags): Claims {
  const provided = providedClaims(flags);
  return claimsFrom(provided.length === 0 ? [["default", "rw"]] : provided);
}

/** Warns where `NAME=r` and `NAME=w` are both requested: claims do not add up, so one is lost. */
export function lostRightNotes(flags: ClaimFlags): string[] {
  const provided = providedClaims(flags);
  return [...claimsFrom(provided)].flatMap(([name, perm]) => {
    // A weaker entry beside `ALL=rw` is meant as an exception.
    const opposite = { r: "w", w: "r", rw: undefined }[perm];
    if (!provided.some((one) => [name, wildcard].includes(one[0]) && one[1] === opposite))
      return [];
    const lost = `it cannot ${perm === "r" ? "write" : "read"} in ${name}`;
    return [`${lost}, where only ${name}=${perm} counts; to allow both, give -n ${name}=rw`];
  });
}

function providedClaims(flags: ClaimFlags): (readonly [string, Perm])[] {
  const reads = flags["read-all"] || flags["rw-all"];
  const writes = flags["write-all"] || flags["rw-all"];
  const forAll = perms.find((perm) => perm === `${reads ? "r" : ""}${writes ? "w" : ""}`);
  const named = itemsOf(flags.namespace ?? [], "--namespace").map(claimOf);
  return forAll === undefined ? named : [...named, [wildcard, forAll]];
}

function claimOf(text: string): readonly [string, Perm] {
  const [name = "", provided = "rw", ...more] = text
    .split("=")
    .map((part) => part.trim().toLowerCase());
  const perm = perms.find((one) => one === provided);
  if (isClaimable(name) && perm !== undefined && more.length === 0) {
    return [name === wildcard.toLowerCase() ? wildcard : name, perm];
  }
  throw new UsageError(
    `--namespace "${text}" must be NAME, NAME=r, NAME=w or NAME=rw; a name has 1 to 128 of ` +
      "a-z 0-9 . _ -, and ALL stands for every namespace",
  );
}

type NewFlags = ParsedFlags<ReturnType<typeof newFlags> & typeof caInFlag> & FormatFlags;

const names: Readonly<Record<BundleKind, string>> = {
  ca: "ca bundle",
  server: "server bundle",
  client: "client certificate",
  "tc-client": "tc client certificate",
};

/** Chooses the file, lets `write` issue the bundle into it, and prints the result. */
export async function issueInto(
  kind: BundleKind,
  flags: NewFlags,
  write: (file: string, ca: () => CaBundle) => Promise<WrittenBundle>,
  needsCa = kind !== "ca",
): Promise<void> {
  const target = targetOf(flags, kind, process.env);
  const caFile = () => resolveConfigPath(flags["ca-in"], "ca.pem", process.env);
  // Check the CA first, so that a failure leaves no new directory behind.
  const isRenewal = needsCa && kind !== "ca" && flags.force && existsSync(target.file);
  if (isRenewal && flags["ca-in"] === undefined && !existsSync(caFile())) {
    const invite = ", or run 'lockd tc invite --client NAME' there and 'lockd connect TOKEN' here";
    throw invalidBundle(
      caFile(),
      `not found; copy ${target.file} to the machine that has ca.pem, issue it there with ` +
        `--force --out FILE and copy it back${kind === "client" ? invite : ""}`,
    );
  }
  if (needsCa) readCa(caFile());
  const caution = kind === "ca" ? ", and a new CA means new bundles for everybody" : "";
  const { changeBundlesIn } = await import("../../platform/files/file-lock.ts");
  const { file, notes } = await changeBundlesIn(path.dirname(target.file), () =>
    write(fileFor(target, caution), () => readCa(caFile())),
  );
  const from = kind === "server" && needsCa ? [`ca certificate referenced from ${caFile()}`] : [];
  const text = asLines([`${names[kind]} written to ${file}`, ...from]);
  await writeResult(flags, bundleInfo(file, blocksAt(file)), text);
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

function targetOf(
  { out, force }: { readonly out?: string | undefined; readonly force?: boolean | undefined },
  kind: BundleKind,
  env: NodeJS.ProcessEnv,
): BundleTarget {
  const otherwise = out === undefined && kind !== "ca" ? "number" : "fail";
  return {
    file: resolveConfigPath(out, `${kind}.pem`, env),
    ifExists: force ? "replace" : otherwise,
  };
}
