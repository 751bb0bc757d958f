/** Checks bundles: those of the config directory, and those that settings name. */
import { existsSync } from "node:fs";
import path from "node:path";
import { orUndefined } from "../../../../api/or-undefined.ts";
import { reasonOf } from "../../../../api/usage-error.ts";
import { type ServerPaths, serverPathsIn } from "../../../../cli/auth/bundle-paths.ts";
import {
  type Finding,
  failFinding,
  okFinding,
  warnFinding,
} from "../../../../cli/output/finding.ts";
import type { SettingValues } from "../../../../cli/serve/settings.ts";
import { plural, shellWord } from "../../../../platform/text.ts";
import { issuerAmong } from "../../../../security/bundle.ts";
import {
  bundleFamilies,
  bundleFilesIn,
  bundlesIn,
  familyOf,
  readBlocks,
  readCa,
  readClient,
  readServer,
} from "../../../../security/bundle-file.ts";
import { isEnrolled } from "../../../../security/certificate.ts";
import { readDenylist } from "../../../../security/denylist.ts";
import { serverNameRefusal } from "../../../../security/identities.ts";
import {
  type Admission,
  admissionOf,
  type BundleProblem,
  bundleInfo,
  bundleProblems,
  refusalProblems,
  renewalCommand,
  validityProblems,
} from "../../../../security/inspect-bundle.ts";
import {
  foreignCaRisk,
  readRightsFile,
  rightsAdvice,
  rightsWarnings,
  serverNamesIn,
} from "../../../../security/rights-file.ts";
import { isSeparate } from "../../../../security/separate-files.ts";
import { rootKeysIn } from "../../../../security/storage-keys.ts";
import { readTrustDirectory } from "../../../../security/trust-directory.ts";
import { bundlesMax, openDirectoryFindings, readableFindings, statOf } from "./config-findings.ts";

export interface CredentialSetup {
  /** The config directory; undefined for a user without a home. */
  readonly directory: string | undefined;
  readonly settings: SettingValues;
  /** Further bundles, such as the one that commands would use. */
  readonly named: readonly string[];
  readonly env: NodeJS.ProcessEnv;
  readonly nowMs: number;
}

const name = "certificate";

export function credentialFindings(setup: CredentialSetup): Finding[] {
  const { directory, settings, env, nowMs } = setup;
  const paths = serverPathsIn(settings, env);
  const server = orUndefined(paths.bundle);
  const hasServer =
    server !== undefined &&
    (settings.bundle.text !== "" || isSeparate(server) || existsSync(server));
  const ofServer = hasServer ? [caBeside(server)].filter(existsSync).concat(server) : [];
  const files = [...new Set([...foundIn(directory), ...ofServer, ...setup.named])];
  // The modes in the config directory are checked with the configuration.
  // Separate files have the modes that their platform gives them.
  const elsewhere = files.filter((file) => path.dirname(file) !== directory && !isSeparate(file));
  const { admission, findings } = hasServer ? admissionFindings(server, paths) : { findings: [] };
  return [
    ...readableFindings(elsewhere),
    ...[...new Set(elsewhere.map(path.dirname))]
      .filter(isReplaceable)
      .flatMap(openDirectoryFindings),
    ...files.flatMap((file) => bundleFindings(file, admission, setup)),
    ...findings,
    ...denylistFindings(paths),
    ...rightsFindings(paths),
    ...(hasServer ? trustFindings(paths, nowMs) : []),
  ];
}

/** In a sticky directory, such as /tmp, only its owner can replace a file. */
function isReplaceable(directory: string): boolean {
  return ((statOf(directory)?.mode ?? 0) & 0o1000) === 0;
}

function caBeside(file: string): string {
  return path.join(path.dirname(file), "ca.pem");
}

/** Files with the usual names, and those with other names that are complete bundles. */
function foundIn(directory: string | undefined): string[] {
  if (directory === undefined) return [];
  const usual = bundleFamilies.flatMap((family) => bundlesIn(directory, family));
  const others = bundleFilesIn(directory, "").filter(
    (file) => !usual.includes(file) && orUndefined(() => readClient(file)) !== undefined,
  );
  return [...usual, ...others].slice(0, bundlesMax);
}

function admissionFindings(server: string, paths: ServerPaths) {
  try {
    return { admission: admissionOf(server, paths), findings: [] };
  } catch (error) {
    // An unreadable bundle has its own finding. If the bundle is readable, the denylist file is at
    // fault.
    const isReadable = orUndefined(() => readServer(server)) !== undefined;
    const fix = "put the file back, or correct denylist-path; no server starts without it";
    return {
      admission: undefined,
      findings: isReadable ? [failFinding(name, reasonOf(error), fix)] : [],
    };
  }
}

function rightsFindings(paths: ServerPaths): Finding[] {
  const file = orUndefined(paths.rights);
  const leaf = orUndefined(() => readServer(paths.bundle()).leaf);
  if (file === undefined) {
    const risk = leaf && foreignCaRisk(leaf, undefined);
    return risk === undefined ? [] : [warnFinding("rights", risk.effect, risk.advice)];
  }
  try {
    const table = readRightsFile(file);
    const doubts = rightsWarnings(table).map((text) =>
      warnFinding("rights", `${file}: ${text}`, "correct the line, unless that namespace is meant"),
    );
    if (leaf === undefined || !serverNameRefusal(leaf, serverNamesIn(table) ?? [])) {
      return [
        okFinding("rights", `${file} has ${plural(table.entries.length, "entry", "entries")}`),
        ...doubts,
      ];
    }
    const text = `${file} does not list this server, so a standby or island would refuse it`;
    return [warnFinding("rights", text, rightsAdvice(table, leaf, "server")), ...doubts];
  } catch (error) {
    return [failFinding("rights", reasonOf(error), "correct it; no server starts with this file")];
  }
}

function denylistFindings(paths: ServerPaths): Finding[] {
  const file = orUndefined(paths.denylist);
  const lines =
    file === undefined ? [] : (orUndefined(() => readDenylist(file))?.ignoredLines ?? []);
  if (lines.length === 0) return [];
  const more = lines.length === 1 ? "" : ` (and ${lines.length - 1} more)`;
  const text = `${file}: line ${lines[0]}${more} is not a serial, and revokes nothing`;
  return [warnFinding("denylist", text, "write one serial a line, in hex; # begins a comment")];
}

function bundleFindings(
  file: string,
  admission: Admission | undefined,
  setup: CredentialSetup,
): Finding[] {
  const { nowMs, directory } = setup;
  const family = familyOf(file);
  const own = bundleProblems(file, family, { nowMs });
  if (own.some(({ level }) => level === "fail")) return own.map(findingOf);
  // Only warnings: the bundle may be meant for another server, or be kept on purpose.
  const refusals =
    family === "client" && admission ? refusalProblems(readClient(file), admission) : [];
  const problems = [
    ...own.map(findingOf),
    ...refusals.map(({ text, fix }) => warnFinding(name, `${file}: ${text}`, fix)),
    ...(family === "server" ? keyFindings(file, directory) : []),
  ];
  const info = bundleInfo(file, readBlocks(file, family));
  const good = okFinding(name, `${file}: ${info.subject}, valid until ${info.not_after}`);
  const hasAllRights = info.kind === "client" && info.claims.ALL === "rw";
  const remark = {
    ...okFinding("rights", `${file} may read and write every namespace (ALL=rw)`),
    fix: "unless it is an administrator's, issue one with less: lockd auth new client -n NAME=rw",
  };
  return [...(problems.length === 0 ? [good] : problems), ...(hasAllRights ? [remark] : [])];
}

function findingOf(problem: BundleProblem): Finding {
  return { name, ...problem };
}

/** Compares the storage keys of a server bundle with those of the nearest `ca.pem`. */
function keyFindings(file: string, directory: string | undefined): Finding[] {
  const server = readServer(file);
  const caFile = [caBeside(file), path.join(directory ?? path.dirname(file), "ca.pem")].find(
    existsSync,
  );
  const ca = caFile === undefined ? undefined : orUndefined(() => readCa(caFile));
  // An enrolled server has a storage key of its own, which no CA's file holds.
  if (ca === undefined || isSeparate(file) || isEnrolled(server.leaf)) return [];
  const ofCa = rootKeysIn(ca.blocks, ca.source).map(({ id }) => id);
  const own = rootKeysIn(server.blocks, file).map(({ id }) => id);
  const lacking = own.filter((id) => !ofCa.includes(id));
  if (lacking.length > 0) {
    const text = `${ca.source} lacks the storage key ${lacking.join(" and ")} of ${file}`;
    const fix =
      issuerAmong([ca.certificate], server.leaf) === undefined
        ? `back up ${file} or the CA that issued it; after a change-over, make that one ca.pem`
        : `${renewalCommand(server)}, then back up ${ca.source} again`;
    return [warnFinding("encryption", text, fix)];
  }
  const [active] = own;
  if (active === undefined || active === ofCa[0]) return [];
  const text = `${file} still encrypts with the storage key ${active}, which ${ca.source} retired`;
  return [warnFinding("encryption", text, `${renewalCommand(server)}, then restart its server`)];
}

/** A trusted CA that has expired shuts out another island, not this one. */
function trustFindings(paths: ServerPaths, nowMs: number): Finding[] {
  const directory = orUndefined(paths.trustDirectory);
  if (directory === undefined) return [];
  try {
    const found = readTrustDirectory(directory).flatMap(({ file, certificates, problem }) => {
      const fix = `lockd tc trust remove --file ${shellWord(file)}, and add that island's new CA`;
      const texts = certificates
        .flatMap((one) => validityProblems(one, nowMs, fix))
        .map(({ text }) => `${file}: ${text}`);
      if (certificates.length === 0) texts.push(problem ?? `${file}: it has no certificate`);
      return texts.map((text) => warnFinding("tc trust", text, fix));
    });
    // A user who can add a CA to this directory can grant themselves every right.
    return [...openDirectoryFindings(directory), ...found];
  } catch (error) {
    return [failFinding("tc trust", reasonOf(error), `ls -ld ${shellWord(directory)}`)];
  }
}
