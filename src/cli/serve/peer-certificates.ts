/** What a server presents to other servers, and whom it trusts among them. */
import { X509Certificate } from "node:crypto";
import type { Credentials } from "../../api/credentials.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import type { Telemetry } from "../../engine/ports/telemetry.ts";
import { bundleFilesIn } from "../../security/bundle-file.ts";
import { rolesOf } from "../../security/certificate.ts";
import { alsoTrusting, credentialsOf, readCredentials } from "../../security/client-credentials.ts";
import { reasonOf, UsageError } from "../usage-error.ts";
import type { PeerCredentials } from "./http-peers.ts";
import type { IslandPlan } from "./island-plan.ts";
import type { ServerCertificates } from "./server-certificates.ts";

export class PeerCertificates {
  readonly #plan: IslandPlan;
  readonly #own: ServerCertificates;
  readonly #telemetry: Telemetry;
  /** Undefined: the server's own certificate takes its place. */
  #tcClient: Credentials | undefined;

  /** @throws UsageError, invalid_bundle if the server joins others without a TC client bundle */
  constructor(plan: IslandPlan, own: ServerCertificates, telemetry: Telemetry) {
    this.#plan = plan;
    this.#own = own;
    this.#telemetry = telemetry;
    // A server that names nobody may have `--self` for failover alone, and needs none.
    this.#tcClient =
      plan.joinsOthers && !own.rules.tcDisableAuth ? this.#read() : this.#readOrKeep();
  }

  credentials(): PeerCredentials {
    const { bundle, trusted } = this.#own.material;
    const server = credentialsOf(bundle, bundle.source);
    const trusting = (held: Credentials): Credentials => {
      const trusts = alsoTrusting(held, [...server.tls.ca, ...trusted.map(String)]);
      return { ...trusts, wantsServerRole: this.#own.rules.tcRequireSpiffe };
    };
    return { server: trusting(server), coordinator: trusting(this.#tcClient ?? server) };
  }

  /** Calls `use` now, and after each reload. */
  watch(use: (credentials: PeerCredentials) => void): void {
    use(this.credentials());
    this.#own.alsoKeep({
      reload: () => {
        this.#tcClient = this.#readOrKeep();
        use(this.credentials());
      },
      files: () => {
        const { source: file, tls } = this.#tcClient ?? {};
        // Without others, its end does no harm.
        if (file === undefined || tls === undefined || !this.#plan.joinsOthers) return [];
        return [{ file, certificates: [new X509Certificate(tls.cert)] }];
      },
    });
  }

  #readOrKeep(): Credentials | undefined {
    try {
      return this.#read();
    } catch (error) {
      // Nothing is amiss if none was named and none is in use.
      const isMissed = this.#tcClient !== undefined || !(error instanceof UsageError);
      const effect = `${(this.#tcClient ?? this.#own.material.bundle).source} is used`;
      const fields = { error: reasonOf(error), effect };
      if (isMissed) this.#telemetry.warn("server.tctrust", "tc.client_bundle.unusable", fields);
      return this.#tcClient;
    }
  }

  #read(): Credentials {
    const { configDirectory: directory, tcBundlePath } = this.#plan;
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
