/** Applies the revocations in a store to a server, both as its owner and as a standby. */
import { hostname } from "node:os";
import { reasonOf } from "../../api/usage-error.ts";
import type { Telemetry } from "../../engine/ports/telemetry.ts";
import type { RevokingServer } from "../../engine/revocations/revoked-serials.ts";
import type { Standby } from "../../storage/standby.ts";
import type { ServerCertificates } from "./certificates.ts";

export class ServerRevocations implements RevokingServer {
  readonly name: string;
  readonly #certificates: ServerCertificates;
  readonly #telemetry: Telemetry;
  #lastDamage: string | undefined;

  constructor(self: string | undefined, certificates: ServerCertificates, telemetry: Telemetry) {
    this.name = self ?? hostname();
    this.#certificates = certificates;
    this.#telemetry = telemetry;
  }

  refuse(serials: readonly string[]): void {
    this.#certificates.refuseStored(serials);
  }

  /** A damaged record must not keep every client out, so it is only logged. @throws store errors */
  async load(read: (name: string) => Promise<Uint8Array | undefined>): Promise<void> {
    const { revokedName, serialsIn } = await import("../../engine/revocations/revoked-serials.ts");
    const { isDamage } = await import("../../engine/store-failure.ts");
    try {
      this.refuse(serialsIn(await read(revokedName)));
    } catch (error) {
      if (!isDamage(error)) throw error;
      if (reasonOf(error) === this.#lastDamage) return;
      this.#lastDamage = reasonOf(error);
      this.#telemetry.error("server.lifecycle.core", "revocations.unreadable", {
        error: this.#lastDamage,
        advice: "list the revoked serials in every server's --denylist-path file",
      });
    }
  }

  /** The same standby, which also loads the revocations whenever it has read the store. */
  following(standby: Standby): Standby {
    const load = () => this.load(async (name) => standby.peek?.(name));
    return {
      ...standby,
      check: (leaseMs) => standby.check(leaseMs).then(load),
      async take(claim) {
        const taken = await standby.take(claim);
        if (!("store" in taken)) await load();
        return taken;
      },
    };
  }
}
