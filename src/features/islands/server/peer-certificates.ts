/** The certificates that a server presents to other servers, and those that it accepts of them. */

import { X509Certificate } from "node:crypto";
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import type { Credentials } from "../../../api/credentials.ts";
import { orUndefined } from "../../../api/or-undefined.ts";
import { reasonOf, UsageError } from "../../../api/usage-error.ts";
import type { Telemetry } from "../../../ports/telemetry.ts";
import { bundleFilesIn } from "../../../security/bundle-file.ts";
import { rolesOf, serialOf } from "../../../security/certificate.ts";
import {
  alsoTrusting,
  credentialsOf,
  readCredentials,
} from "../../../security/client-credentials.ts";
import { stampOf } from "../../../security/file-stamp.ts";
import { serverNamesIn } from "../../../security/rights-file.ts";
import type { ServerCertificates } from "../../../server/node/certificates.ts";
import type { IslandSettings } from "../../../server/node/options.ts";
import type { PeerCredentials } from "./http-peers.ts";

export class PeerCertificates {
  readonly #options: IslandSettings;
  readonly #own: ServerCertificates;
  readonly #telemetry: Telemetry;
  /** Undefined: the server presents its own certificate instead. */
  #tcClient: Credentials | undefined;

  /** @throws UsageError, invalid_bundle if the server joins others without a TC client bundle */
  constructor(options: IslandSettings, own: ServerCertificates, telemetry: Telemetry) {
    this.#options = options;
    this.#own = own;
    this.#telemetry = telemetry;
    // A server that joins no others may have `--self` only for failover, and needs no such bundle.
    this.#tcClient =
      options.joinsOthers && !own.rules.tcDisableAuth ? this.#read() : this.#readOrKeep();
  }

  credentials(): PeerCredentials {
    const { bundle, trusted, rights } = this.#own.material;
    const server = credentialsOf(bundle, bundle.source);
    const trusting = (credentials: Credentials): Credentials => {
      const trusts = alsoTrusting(credentials, [...server.tls.ca, ...trusted.map(String)]);
      if (rights !== undefined) return { ...trusts, serverNames: serverNamesIn(rights) };
      return { ...trusts, wantsServerRole: this.#own.rules.tcRequireSpiffe };
    };
    return { server: trusting(server), coordinator: trusting(this.#tcClient ?? server) };
  }

  /** What `lockd tc leave NAME` needs to know of this server's certificates. */
  summary(): { readonly presented: readonly string[]; readonly holdsCa: boolean } {
    const { leaf, source } = this.#own.material.bundle;
    const leaves = [
      leaf,
      ...(this.#tcClient ? [new X509Certificate(this.#tcClient.tls.cert)] : []),
    ];
    const holdsCa = existsSync(join(dirname(source), "ca.pem"));
    return { presented: leaves.map(serialOf), holdsCa };
  }

  /** Calls `use` now, and after each reload. */
  subscribe(use: (credentials: PeerCredentials) => void): void {
    use(this.credentials());
    this.#own.addBundle({
      reload: () => {
        this.#tcClient = this.#readOrKeep();
        use(this.credentials());
      },
      stamp: () => {
        const { configDirectory: directory, tcBundlePath } = this.#options;
        const named = orUndefined(tcBundlePath);
        if (named !== undefined) return stampOf([named]);
        return stampOf(directory === undefined ? [] : bundleFilesIn(directory, "tc-client"));
      },
      files: () => {
        const { source: file, tls } = this.#tcClient ?? {};
        // The bundle's expiry does no harm while this server joins no others.
        const mayJoin = this.#options.joinsOthers || this.#options.islandName !== undefined;
        if (file === undefined || tls === undefined || !mayJoin) return [];
        return [{ file, certificates: [new X509Certificate(tls.cert)] }];
      },
    });
  }

  #readOrKeep(): Credentials | undefined {
    try {
      return this.#read();
    } catch (error) {
      // No warning is due if no TC client bundle was configured and none is in use.
      const isExpected = this.#tcClient !== undefined || !(error instanceof UsageError);
      const effect = `${(this.#tcClient ?? this.#own.material.bundle).source} is used`;
      const fields = { error: reasonOf(error), effect };
      if (isExpected) this.#telemetry.warn("server.tctrust", "tc.client_bundle.unusable", fields);
      return this.#tcClient;
    }
  }

  #read(): Credentials {
    const { configDirectory: directory, tcBundlePath } = this.#options;
    const named = tcBundlePath();
    if (named !== undefined) return readCredentials(named);
    const found = (directory === undefined ? [] : bundleFilesIn(directory, "tc-client"))
      .flatMap((file) => orUndefined(() => readCredentials(file)) ?? [])
      .filter(({ uris }) => rolesOf(uris).some(({ role }) => role === "tc"));
    if (found[0] !== undefined && found.length === 1) return found[0];
    const list = found.map(({ source }) => source).join(", ");
    throw new UsageError(
      found.length === 0
        ? `--join needs a TC client bundle, and ${directory ?? "the config directory"} has none: ` +
            "make one with 'lockd auth new tcclient', or name one with --tc-client-bundle"
        : `there are several TC client bundles: ${list}; choose one with --tc-client-bundle`,
    );
  }
}
