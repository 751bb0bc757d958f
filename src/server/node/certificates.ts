/** Loads and reloads a server's bundle, denylist, rights file and trust directory. */

import { createSecureContext } from "node:tls";
import { reasonOf } from "../../api/usage-error.ts";
import { type Clock, pause } from "../../ports/clock.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { parseServerBundle, type ServerBundle, tlsOptionsOf } from "../../security/bundle.ts";
import { readBundleFile } from "../../security/bundle-file.ts";
import {
  expiryWarningMs,
  fingerprintOf,
  identityOf,
  mayBeUsedFor,
} from "../../security/certificate.ts";
import { readDenylist } from "../../security/denylist.ts";
import { stampIntervalMs, stampOf } from "../../security/file-stamp.ts";
import { invalidBundle } from "../../security/pem.ts";
import {
  foreignCaRisk,
  type RightsTable,
  readRightsFile,
  reloadedRights,
  rightsWarnings,
} from "../../security/rights-file.ts";
import { isSeparate } from "../../security/separate-files.ts";
import {
  readTrustDirectory,
  type TrustFile,
  trustPathsIn,
} from "../../security/trust-directory.ts";
import type { RunningServer } from "../server.ts";
import type { TlsMaterial } from "../tls/client-trust.ts";
import type { TlsOptions } from "../tls/tls-connections.ts";
import type { CertificateOptions } from "./options.ts";

const dayMs = 24 * 3_600_000;

/** An island that leaves may itself request the revocation, and is to get the response. */
const departedGraceMs = 1_000;

const sys = "server.lifecycle.core";

interface ExtraBundle {
  reload(): void;
  /** Changes when its file does. */
  stamp(): string;
  files(): readonly TrustFile[];
}

/**
 * Holds the parts of `material`, by which a server presents itself and admits clients. It is in one
 * of three states:
 *
 * - Loaded: the constructor has read the files, and would have thrown for a broken bundle. Changes
 *   are only recorded, because there is no `#server` yet.
 * - Serving: after `serve`, every change is passed to the server at once, as a whole new
 *   `material`.
 * - Suspended: `#suspension` is set, and all clients are refused until `suspend` clears it. Reloads
 *   go on meanwhile.
 *
 * A serial is refused if any of four sources lists it, and each changes in its own way:
 *
 * - The bundle's list and `#deniedSerials` come from files. Only a reload that an operator has
 *   asked for can lift such a revocation. An automatic one keeps all earlier serials.
 * - `#departedSerials` is replaced whenever `islands.json` changes.
 * - `#storedSerials` comes from the store, and only grows while this process runs.
 *
 * A reload treats each file by itself, and keeps the previous content of one that is broken. So
 * `#bundle` is always one that TLS can use. `#stamp` is taken before the files are read, so a
 * change during a reload causes another.
 */
export class ServerCertificates {
  readonly #options: CertificateOptions;
  readonly #telemetry: Telemetry;
  #bundle: ServerBundle;
  #deniedSerials: readonly string[];
  #departedSerials: readonly string[] = [];
  readonly #storedSerials = new Set<string>();
  /** Why clients are refused, while the store's revocations are unknown. */
  #suspension: string | undefined;
  #trustFiles: readonly TrustFile[] = [];
  #rights: RightsTable | undefined;
  #server: Pick<RunningServer, "useTls"> | undefined;
  #extra: ExtraBundle | undefined;
  /** Of the files when they were read last. */
  #stamp: string;

  /** @throws invalid_bundle */
  constructor(options: CertificateOptions, telemetry: Telemetry) {
    this.#options = options;
    this.#telemetry = telemetry;
    this.#stamp = this.#stampNow();
    this.#bundle = this.#readBundle();
    this.#deniedSerials = this.#readDenylist(undefined);
    this.#trustFiles = this.#readTrust();
    const path = options.rightsPath;
    this.#rights = path === undefined ? undefined : this.#warnOf(readRightsFile(path));
    const risk = foreignCaRisk(this.#bundle.leaf, this.#rights);
    if (risk !== undefined) telemetry.warn(sys, "rights.file_missing", risk);
  }

  tlsOptions(defaultNamespace: string): TlsOptions {
    const { streamsMax, rules } = this.#options;
    return { material: this.material, streamsMax, rules: { ...rules, defaultNamespace } };
  }

  /** From now on, reloads reach this server and expiring certificates are logged. */
  serve(server: Pick<RunningServer, "useTls">, clock: Clock, ended: AbortSignal): void {
    this.#server = server;
    // There may have been a reload while the server was starting.
    server.useTls(this.material);
    void this.#warnOfExpiry(clock, ended);
  }

  get material(): TlsMaterial {
    return {
      bundle: this.#bundle,
      rights: this.#rights,
      suspension: this.#suspension,
      trusted: this.#trustFiles.flatMap(({ certificates }) => certificates),
      denied: new Set([
        ...this.#bundle.denylist,
        ...this.#deniedSerials,
        ...this.#departedSerials,
        ...this.#storedSerials,
      ]),
    };
  }

  get rules(): CertificateOptions["rules"] {
    return this.#options.rules;
  }

  /** Refuses the certificates in `islands.json`, such as those of islands that have left. */
  refuseDeparted(serials: readonly string[]): void {
    if (serials.join() === this.#departedSerials.join()) return;
    this.#departedSerials = serials;
    this.#server?.useTls(this.material, departedGraceMs);
  }

  /** Refuses the certificates that the store lists as revoked, and closes their connections. */
  refuseStored(serials: readonly string[]): void {
    const added = serials.filter((serial) => !this.#storedSerials.has(serial));
    if (added.length === 0) return;
    for (const serial of added) this.#storedSerials.add(serial);
    this.#server?.useTls(this.material);
    this.#telemetry.info(sys, "revocations.applied", { added: added.length });
  }

  get storedSerials(): readonly string[] {
    return [...this.#storedSerials];
  }

  /** Refuses all clients for this reason; undefined admits them again. */
  suspend(reason: string | undefined): void {
    if (reason === this.#suspension) return;
    this.#suspension = reason;
    this.#server?.useTls(this.material);
  }

  /** Includes another bundle in reloads and expiry warnings. */
  addBundle(extra: ExtraBundle): void {
    this.#extra = extra;
    this.#stamp += extra.stamp();
  }

  caFingerprints(): readonly string[] {
    return this.#bundle.cas.map(fingerprintOf);
  }

  /** The values of the certificate gauges. */
  summary() {
    const { leaf, cas, chain } = this.#bundle;
    const ca = [...cas, ...chain].find((one) => leaf.verify(one.publicKey)) ?? cas[0];
    return {
      serverEndsAtMs: leaf.validToDate.getTime(),
      caEndsAtMs: ca.validToDate.getTime(),
      serverWarningMs: expiryWarningMs(leaf),
      caWarningMs: expiryWarningMs(ca),
      deniedSerials: this.material.denied.size,
    };
  }

  /**
   * If a file is broken, its previous content stays in force, and a revocation in another file
   * still applies.
   * @param isAutomatic nobody has said that the files are complete. One that is being written may
   * well parse, so what it no longer lists lifts no revocation and gives no rights back
   */
  reload(isAutomatic = false): void {
    const kept = isAutomatic ? [...this.#bundle.denylist, ...this.#deniedSerials] : [];
    this.#stamp = this.#stampNow();
    const readOrKeep = <Content>(read: () => Content, previous: Content): Content => {
      try {
        return read();
      } catch (error) {
        this.#logReloadFailure(reasonOf(error));
        return previous;
      }
    };
    this.#bundle = readOrKeep(() => this.#readBundle(), this.#bundle);
    const listed = readOrKeep(() => this.#readDenylist(this.#deniedSerials), this.#deniedSerials);
    this.#deniedSerials = [...new Set([...kept, ...listed])];
    this.#trustFiles = readOrKeep(() => this.#readTrust(), this.#trustFiles);
    this.#rights = readOrKeep(() => this.#reloadRights(isAutomatic), this.#rights);
    const material = this.material;
    this.#server?.useTls(material);
    this.#extra?.reload();
    const { bundle, trusted, denied } = material;
    this.#telemetry.info(sys, "mtls.reloaded", {
      certificate: identityOf(bundle.leaf),
      revoked: denied.size,
      trusted: trusted.length,
    });
  }

  /** Reloads when the files have changed and then stayed the same for one interval. */
  async watch(onReloaded: () => void, clock: Clock, ended: AbortSignal): Promise<void> {
    for (let before = this.#stamp; !ended.aborted; await pause(clock, stampIntervalMs, ended)) {
      const now = this.#stampNow();
      if (now !== this.#stamp && now === before) {
        this.reload(true);
        onReloaded();
      }
      before = now;
    }
  }

  #stampNow(): string {
    const { bundlePath, denylistPath, rightsPath, storageKeyPath, trustDirectory } = this.#options;
    const trusted = trustDirectory === undefined ? [] : trustPathsIn(trustDirectory);
    const files = [bundlePath, denylistPath, rightsPath, storageKeyPath, ...trusted];
    return stampOf(files.filter((file) => file !== undefined)) + (this.#extra?.stamp() ?? "");
  }

  /** Warns now, and then daily, of what expires soon; more often for a short-lived certificate. */
  async #warnOfExpiry(clock: Clock, ended: AbortSignal): Promise<void> {
    const everyMs = () => Math.min(dayMs, Math.max(60_000, expiryWarningMs(this.#bundle.leaf) / 2));
    for (; !ended.aborted; await pause(clock, everyMs(), ended)) {
      const { source: file, leaf, cas } = this.#bundle;
      const others = [...this.#trustFiles, ...(this.#extra?.files() ?? [])];
      for (const one of [{ file, certificates: [leaf, ...cas] }, ...others]) {
        for (const certificate of one.certificates) {
          const leftMs = certificate.validToDate.getTime() - clock.wallMs();
          if (leftMs > expiryWarningMs(certificate)) continue;
          this.#telemetry[leftMs > 0 ? "warn" : "error"](sys, "certificate.expiring", {
            certificate: identityOf(certificate),
            path: one.file,
            not_after: certificate.validToDate.toISOString(),
            days_left: Math.floor(leftMs / dayMs),
          });
        }
      }
    }
  }

  #readBundle(): ServerBundle {
    const path = this.#options.bundlePath;
    const bundle = parseServerBundle(readBundleFile(path, "server"), path);
    if (!mayBeUsedFor(bundle.leaf, "serverAuth")) {
      const problem = isSeparate(path)
        ? "the certificate lacks the usage serverAuth; have your CA issue it with that"
        : "it is not a server's bundle (run 'lockd auth new server')";
      throw invalidBundle(path, problem);
    }
    try {
      createSecureContext(tlsOptionsOf(bundle));
    } catch (error) {
      throw invalidBundle(path, `TLS cannot use it: ${reasonOf(error)}`, error);
    }
    if (bundle.hasCaKey) {
      const advice = "a server has no need of the CA's key; reissue with 'lockd auth new server'";
      this.#telemetry.warn(sys, "bundle.ca_key_ignored", { path, advice });
    }
    return bundle;
  }

  /**
   * A damaged line may have held any of the `previous` serials, so a reload then retains them all.
   */
  #readDenylist(previous: readonly string[] | undefined): readonly string[] {
    const path = this.#options.denylistPath;
    if (path === undefined) return [];
    const { serials, ignoredLines } = readDenylist(path);
    if (ignoredLines.length === 0) return serials;
    const line = ignoredLines[0];
    const count = ignoredLines.length;
    if (previous === undefined) {
      this.#telemetry.warn(sys, "denylist.not_a_serial", { path, line, count });
      return serials;
    }
    this.#logReloadFailure(
      `denylist ${path}: line ${line} is not a serial; fix it before a restart`,
    );
    return [...new Set([...previous, ...serials])];
  }

  #reloadRights(isAutomatic: boolean): RightsTable | undefined {
    if (this.#rights === undefined) return undefined;
    const { table, removed } = reloadedRights(this.#rights, isAutomatic);
    const effect = "they have no rights, not even those in their certificates, until SIGHUP";
    const fields = { path: table.file, identities: removed.join(", "), effect };
    if (removed.length > 0) this.#telemetry.warn(sys, "rights.removed", fields);
    return table.text === this.#rights.text ? table : this.#warnOf(table);
  }

  #warnOf(table: RightsTable): RightsTable {
    for (const detail of rightsWarnings(table)) {
      this.#telemetry.warn(sys, "rights.namespace_all", { path: table.file, detail });
    }
    return table;
  }

  #readTrust(): readonly TrustFile[] {
    const directory = this.#options.trustDirectory;
    return (directory === undefined ? [] : readTrustDirectory(directory)).map((found) => {
      const { file: path, certificates, problem } = found;
      if (certificates.length > 0) return found;
      const previous = this.#trustFiles.find(({ file }) => file === path);
      if (problem !== undefined && previous !== undefined && previous.certificates.length > 0) {
        this.#logReloadFailure(problem);
        return previous;
      }
      this.#telemetry.warn("server.tctrust", "tc trust: no certs found", { path, error: problem });
      return found;
    });
  }

  #logReloadFailure(error: string): void {
    const effect = "what the file said before still applies";
    this.#telemetry.error(sys, "mtls.reload.failed", { error, effect });
  }
}
