/** The credentials of a client, which follow their files when those are renewed. */
import type { SecureContext } from "node:tls";
import type { Credentials } from "../../../api/credentials.ts";
import { LockdConfigError } from "../../../api/errors.ts";
import { reasonOf } from "../../../api/usage-error.ts";
import { stampIntervalMs, stampOf } from "../../../security/file-stamp.ts";
import type { ResolvedHttpOptions } from "./http-options.ts";

type Dependencies = Pick<ResolvedHttpOptions, "clock" | "logger">;

export class RenewedCredentials {
  current: { readonly credentials: Credentials; readonly secureContext: SecureContext };
  readonly #dependencies: Dependencies;
  /** Of the files that were read last, even if they were of no use. */
  #stamp: string | undefined;
  #checkedMs = -Infinity;
  #prepared: Promise<void> | undefined;
  #readAgain: ((old: Credentials) => Credentials) | undefined;

  /** @throws LockdConfigError, as for a weak key */
  constructor(credentials: Credentials, dependencies: Dependencies) {
    this.current = { credentials, secureContext: secureContextOf(credentials) };
    this.#dependencies = dependencies;
    this.#stamp = credentials.fileStamp;
  }

  /** Await before connecting. The parser loads here, so a client without TLS never loads it. */
  prepare(): Promise<void> {
    this.#prepared ??= import("../../../security/client-credentials.ts").then(({ readAgain }) => {
      this.#readAgain = readAgain;
      this.renew(true);
    });
    return this.#prepared;
  }

  /**
   * Reads the files if they have changed; true if `current` is new. It looks only when called, so
   * an idle client has no timer, and at most once a second unless `isUrgent`.
   */
  renew(isUrgent: boolean): boolean {
    const { clock, logger } = this.#dependencies;
    const nowMs = clock.monotonicMs();
    if (this.#stamp === undefined || this.#readAgain === undefined) return false;
    if (!isUrgent && nowMs - this.#checkedMs < stampIntervalMs) return false;
    this.#checkedMs = nowMs;
    const old = this.current.credentials;
    const stamp = stampOf([old.source]);
    if (stamp === this.#stamp) return false;
    this.#stamp = stamp;
    try {
      const credentials = this.#readAgain(old);
      if (JSON.stringify(credentials.tls) === JSON.stringify(old.tls)) return false;
      this.current = { credentials, secureContext: secureContextOf(credentials) };
      return true;
    } catch (error) {
      logger?.warn("client.certificate.reload_failed", { error: reasonOf(error) });
      return false;
    }
  }
}

/** The bundle's CA replaces the system's. @throws LockdConfigError */
function secureContextOf({ tls, source }: Credentials): SecureContext {
  const { createSecureContext } = process.getBuiltinModule("node:tls");
  try {
    return createSecureContext({ ...tls, minVersion: "TLSv1.2" });
  } catch (cause) {
    const message = `bundle ${source} cannot be used: ${(cause as Error).message}`;
    throw new LockdConfigError("invalid_bundle", message, { cause });
  }
}
