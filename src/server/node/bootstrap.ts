/**
 * Creates the files that a first server needs. Each file is written atomically, after the files
 * that it depends on, and is never replaced. The next run therefore completes one that was killed.
 */

import { existsSync } from "node:fs";
import path from "node:path";
import { UsageError } from "../../api/usage-error.ts";
import { replaceFile, writing } from "../../platform/files/replace-file.ts";
import { otherLocks } from "../../platform/text.ts";
import type { BlobSettings } from "../../ports/blob-settings.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { familyOf, readCa } from "../../security/bundle-file.ts";
import { claimsFrom } from "../../security/claims.ts";
import { bundleProblems } from "../../security/inspect-bundle.ts";

/** Absolute paths. All but the config file are in one directory. */
export interface BootstrapFiles {
  readonly ca: string;
  readonly server: string;
  readonly client: string;
  readonly tcClient: string;
  readonly denylist: string;
  readonly config: string;
}

export interface BootstrapStore {
  readonly url: string;
  /** Its name in messages, without secrets. */
  readonly label: string;
  readonly blobs: BlobSettings;
}

export interface BootstrapOptions {
  readonly files: BootstrapFiles;
  /** The content of the config file, if that has to be created; the bundles exist by then. */
  configText(): string;
  /** The store that the server will use, if any. Called only before a CA is created. */
  store(): Promise<BootstrapStore | undefined>;
  /** The names and addresses for the server's certificate. Called only if that is missing. */
  hosts(): Promise<readonly string[]>;
  readonly nowMs: number;
  readonly telemetry: Telemetry;
}

const sys = "cli.bootstrap";
const yearMs = 8760 * 3_600_000;

/**
 * Also warns of problems in existing bundles. @throws UsageError, invalid_bundle, file_unwritable
 */
export async function bootstrapNode(options: BootstrapOptions): Promise<void> {
  const { files, nowMs, telemetry } = options;
  if (missingFiles(files).includes("ca")) await refuseStoreOfOtherCa(options);
  // The lock is taken only if there is work, because a complete directory may be read-only.
  if (missingFiles(files).length > 0) {
    const writers = await writersOf(options);
    const { changeBundlesIn } = await import("../../platform/files/file-lock.ts");
    await changeBundlesIn(path.dirname(files.ca), async () => {
      for (const name of missingFiles(files)) {
        await writers[name](files[name]);
        telemetry.info(sys, "bootstrap.created", { path: files[name] });
      }
    });
  }
  for (const file of [files.ca, files.server, files.client, files.tcClient].filter(existsSync)) {
    for (const { text, fix } of bundleProblems(file, familyOf(file), { nowMs })) {
      telemetry.warn(sys, "bootstrap.bundle_problem", { path: file, problem: text, fix });
    }
  }
}

/**
 * A server bundle without `ca.pem` means that the CA is stored elsewhere. That server would refuse
 * the clients of a new CA, so no bundles are created then.
 */
function missingFiles(files: BootstrapFiles): (keyof BootstrapFiles)[] {
  const canIssue = existsSync(files.ca) || !existsSync(files.server);
  const bundles = canIssue ? (["ca", "server", "client", "tcClient"] as const) : [];
  return ([...bundles, "denylist", "config"] as const).filter((name) => !existsSync(files[name]));
}

/**
 * A new CA has a new storage key, which cannot read an encrypted store, and its server would refuse
 * the clients of the store's other servers. Creating one would also hide that the old CA is lost.
 */
async function refuseStoreOfOtherCa(options: BootstrapOptions): Promise<void> {
  const { ca, server } = options.files;
  const store = await options.store();
  if (store === undefined) return;
  const { signOfOtherCa } = await import("./served-engine.ts");
  const reason = await signOfOtherCa(store.url, store);
  // Another server that starts at the same time may have made both the CA and the store.
  if (reason === undefined || existsSync(ca)) return;
  throw new UsageError(
    `${reason}, so no CA is made. For a second server, run 'lockd auth new server --hosts ` +
      `THIS_HOST --out second.pem' on the first host, copy that file to ${server}, and start ` +
      `again. If this is the first host, put ${ca} back from your backup, or serve another ` +
      `store; but ${otherLocks}`,
  );
}

async function writersOf(options: BootstrapOptions) {
  const { files, configText, nowMs } = options;
  const { writeCa, writeClient, writeServer } = await import("../../security/issue-bundle.ts");
  const { makeDurableDirectory } = await import("../../platform/files/make-directory.ts");
  const subject = (commonName: string, years: number) => ({
    commonName,
    nowMs,
    validForMs: years * yearMs,
  });
  const claims = claimsFrom([["default", "rw"]]);
  const ca = () => readCa(files.ca);
  return {
    ca: (file: string) => writeCa(file, subject("lockd-root", 10)),
    server: async (file: string) =>
      writeServer(file, ca(), { ...subject("lockd-anywhere", 2), hosts: await options.hosts() }),
    client: (file: string) => writeClient(file, ca(), { ...subject("lockd-client", 1), claims }),
    tcClient: (file: string) => writeClient(file, ca(), subject("lockd-tc-client", 1)),
    denylist: (file: string) => replaceFile(file, ""),
    async config(file: string) {
      const text = configText();
      await writing(file, () => makeDurableDirectory(path.dirname(file), 0o700));
      await replaceFile(file, text);
    },
  };
}
