import { onTestFinished } from "vitest";
import { HttpLockd } from "../../../../src/client/transports/http/http-lockd.ts";
import type {
  HttpLibrary,
  HttpLockdOptions,
} from "../../../../src/client/transports/http/http-options.ts";
import { type Script, ScriptedServer } from "../../../support/scripted-server.ts";

let httpLibrary: HttpLibrary = "undici";

/** Selects the HTTP library for the clients of this test file. */
export function useHttpLibrary(used: HttpLibrary): void {
  httpLibrary = used;
}

/** Closed after the test. */
export async function serve(script: Script): Promise<ScriptedServer> {
  const server = await ScriptedServer.start(script);
  onTestFinished(() => server.close());
  return server;
}

/** A client with fixed endpoint order, closed after the test. */
export function httpLockdAt(
  endpoints: string | string[],
  options: Omit<Partial<HttpLockdOptions>, "endpoints"> = {},
): HttpLockd {
  const lockd = new HttpLockd({
    endpoints,
    shuffle: false,
    closeTimeoutMs: 50,
    wire: "never",
    httpLibrary,
    ...options,
  });
  onTestFinished(() => lockd.close());
  return lockd;
}

/** The error a promise rejects with. */
export async function failureOf(promise: Promise<unknown>): Promise<unknown> {
  try {
    await promise;
  } catch (error) {
    return error;
  }
  throw new Error("expected a rejection");
}

export const leaseResponse = {
  namespace: "default",
  key: "orders/1",
  owner: "w1",
  lease_id: "c5v9d0sl70b3m3q8ndg0",
  txn_id: "c5v9d0sl70b3m3q8ndgg",
  expires_at_unix: 1_700_000_030,
  version: 3,
  state_etag: "e3",
  fencing_token: 7,
  correlation_id: "cid-1",
};

export const updateResponse = { new_version: 4, new_state_etag: "e4", bytes: 7, metadata: {} };

/** A held lease as an address. */
export const lease = {
  key: "orders/1",
  leaseId: "c5v9d0sl70b3m3q8ndg0",
  txnId: "c5v9d0sl70b3m3q8ndgg",
  fencingToken: 7,
};
