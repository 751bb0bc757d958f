/** Applies the revocations in a store to a server, both as its owner and as a standby. */
import { hostname } from "node:os";
import { reasonOf } from "../../api/usage-error.ts";
import type { RevokingCluster, RevokingServer } from "../../engine/revocations/revoked-serials.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { Standby } from "../../storage/standby.ts";
import type { ServerCertificates } from "./certificates.ts";

export class ServerRevocations implements RevokingServer {
  readonly name: string;
  readonly cluster: RevokingCluster | undefined;
  readonly #certificates: ServerCertificates;
  readonly #telemetry: Telemetry;
  #lastDamage: string | undefined;

  constructor(
    self: string | undefined,
    certificates: ServerCertificates,
    telemetry: Telemetry,
    cluster?: RevokingCluster,
  ) {
    this.cluster = cluster;
    this.name = self ?? hostname();
    this.#certificates = certificates;
    this.#telemetry = telemetry;
  }

  refuse(serials: readonly string[]): void {
    this.#certificates.refuseStored(serials);
  }

  known() {
    const { storedSerials, material } = this.#certificates;
    return { serials: storedSerials, isWhole: material.suspension === undefined };
  }

  onIntact(serials: readonly string[]): void {
    this.#lastDamage = undefined;
    this.refuse(serials);
    this.#certificates.suspend(undefined);
  }

  onDamage(error: string): void {
    if (error === this.#lastDamage) return;
    this.#lastDamage = error;
    const effect = this.known().isWhole
      ? "the revocations that this server has read still apply"
      : "all clients are refused";
    this.#telemetry.error("server.lifecycle.core", "revocations.unreadable", { error, effect });
  }

  /**
   * A new owner cannot know whom a damaged list revokes, so it refuses all clients. A standby need
   * not, since the owner checks what it forwards. @throws store errors
   */
  async load(role: "owner" | "standby", read: (name: string) => Promise<Uint8Array | undefined>) {
    const list = await import("../../engine/revocations/revoked-serials.ts");
    const { isDamage } = await import("../../engine/store-failure.ts");
    try {
      this.onIntact(list.serialsIn(await read(list.revokedName)));
    } catch (error) {
      if (!isDamage(error)) throw error;
      const text = list.damageText(reasonOf(error));
      this.#certificates.suspend(role === "owner" ? `clients are refused: ${text}` : undefined);
      this.onDamage(text);
    }
  }

  /** The same standby, which also loads the revocations whenever it has read the store. */
  following(standby: Standby): Standby {
    const load = () => this.load("standby", async (name) => standby.peek?.(name));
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
