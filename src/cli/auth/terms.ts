/** The flags of `auth new`, and the terms of a certificate that they give. */
import { isIP } from "node:net";
import { domainToASCII } from "node:url";
import { UsageError } from "../../api/usage-error.ts";
import { listItems } from "../../platform/values.ts";
import {
  type Claims,
  claimsFrom,
  isClaimable,
  type Perm,
  perms,
  wildcard,
} from "../../security/claims.ts";
import type { Terms } from "../../security/issue.ts";
import { Flags, outputIn } from "../flags.ts";
import { msUntil } from "../moments.ts";
import type { BundleKind } from "./bundle-places.ts";

/** The limit of X.509. */
const commonNameLengthMax = 64;

/** Certificates count in seconds. */
const validForMsMin = 1_000;

export function newFlags(kind: BundleKind) {
  const numbered = kind === "ca" ? "" : `, then ${kind}02.pem and so on`;
  return {
    out: Flags.string({
      description: `file to write; default <config-dir>/${kind}.pem${numbered}`,
    }),
    cn: Flags.string({ description: "common name of the certificate", default: `lockd-${kind}` }),
    "valid-for": Flags.string({
      description: "such as 365d, or until which date",
      default: kind === "ca" ? "87600h" : "8760h",
    }),
    force: Flags.boolean({ description: "replace the file if it exists" }),
    output: outputIn("text", "json"),
  };
}

export const caInFlag = {
  "ca-in": Flags.string({ description: "CA bundle that signs; default <config-dir>/ca.pem" }),
};

/** @throws UsageError */
export function termsOf(flags: { cn: string; "valid-for": string }, nowMs: number): Terms {
  const commonName = flags.cn.trim();
  if (!new RegExp(`^\\P{C}{1,${commonNameLengthMax}}$`, "u").test(commonName)) {
    throw new UsageError(`--cn must be 1 to ${commonNameLengthMax} printable characters`);
  }
  const validForMs = msUntil(flags["valid-for"], "--valid-for", nowMs);
  if (validForMs < validForMsMin) throw new UsageError("--valid-for must be 1s or more");
  return { commonName, nowMs, validForMs };
}

/** The items of a flag that may be repeated and may hold commas. */
function itemsOf(given: readonly string[], flag: string): string[] {
  const filled = listItems(given);
  // Most likely an unset shell variable; the default would not be what was meant.
  if (given.length > 0 && filled.length === 0) throw new UsageError(`${flag} is empty`);
  return filled;
}

/** Host names in ASCII, then IP addresses; `*` if none is given. @throws UsageError */
export function hostsOf(given: readonly string[] = []): string[] {
  const hosts = [...new Set(itemsOf(given, "--hosts").map(hostOf))];
  return hosts.length === 0 ? ["*"] : hosts.sort((one, other) => isIP(one) - isIP(other));
}

function hostOf(text: string): string {
  const address = text.replace(/^\[(.*)\]$/, "$1");
  if (isIP(address) === 4) return address;
  // The short form has no IPv4 part, which the certificate library cannot read.
  if (isIP(address) === 6 && !address.includes("%"))
    return domainToASCII(`[${address}]`).slice(1, -1);
  const name = /[/:?#\\]/.test(text) ? "" : domainToASCII(text);
  if (isIP(name) === 0 && /^(\*|[\w-]{1,63})(\.[\w-]{1,63})*$/.test(name)) return name;
  throw new UsageError(`--hosts "${text}" must be a host name or an IP address, without a port`);
}

export interface ClaimFlags {
  readonly namespace?: readonly string[] | undefined;
  readonly "read-all"?: boolean | undefined;
  readonly "write-all"?: boolean | undefined;
  readonly "rw-all"?: boolean | undefined;
}

/** `default=rw` if none is given. @throws UsageError */
export function claimsOf(flags: ClaimFlags): Claims {
  const given = givenClaims(flags);
  return claimsFrom(given.length === 0 ? [["default", "rw"]] : given);
}

/** Says where a right that was asked for is lost, since entries do not add up. */
export function lostRightNotes(flags: ClaimFlags): string[] {
  const given = givenClaims(flags);
  return [...claimsFrom(given)].flatMap(([name, perm]) => {
    // A weaker entry beside `ALL=rw` is meant as an exception.
    const opposite = { r: "w", w: "r", rw: undefined }[perm];
    if (!given.some((one) => [name, wildcard].includes(one[0]) && one[1] === opposite)) return [];
    const lost = `it cannot ${perm === "r" ? "write" : "read"} in ${name}`;
    return [`${lost}, where only ${name}=${perm} counts; to allow both, give -n ${name}=rw`];
  });
}

function givenClaims(flags: ClaimFlags): (readonly [string, Perm])[] {
  const reads = flags["read-all"] || flags["rw-all"];
  const writes = flags["write-all"] || flags["rw-all"];
  const forAll = perms.find((perm) => perm === `${reads ? "r" : ""}${writes ? "w" : ""}`);
  const named = itemsOf(flags.namespace ?? [], "--namespace").map(claimOf);
  return forAll === undefined ? named : [...named, [wildcard, forAll]];
}

function claimOf(text: string): readonly [string, Perm] {
  const [name = "", given = "rw", ...more] = text
    .split("=")
    .map((part) => part.trim().toLowerCase());
  const perm = perms.find((one) => one === given);
  if (isClaimable(name) && perm !== undefined && more.length === 0) {
    return [name === wildcard.toLowerCase() ? wildcard : name, perm];
  }
  throw new UsageError(
    `--namespace "${text}" must be NAME, NAME=r, NAME=w or NAME=rw; a name has 1 to 128 of ` +
      "a-z 0-9 . _ -, and ALL stands for every namespace",
  );
}

/** Claims as `--namespace` takes them. */
export function claimsText(claims: Claims): string {
  return [...claims].map(([name, perm]) => `${name}=${perm}`).join(",");
}
