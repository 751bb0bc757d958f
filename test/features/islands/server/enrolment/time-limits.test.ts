/** `clients.ts` stretches these limits for busy machines, so their real values are pinned here. */
import { expect, onTestFinished, test, vi } from "vitest";
import { watchCertificate } from "../../../../../src/features/islands/client/certificate-watch.ts";
import * as renewal from "../../../../../src/features/islands/client/renew-bundle.ts";
import {
  ClusterRevocations,
  type RevocationDependencies,
} from "../../../../../src/features/islands/server/cluster-revocations.ts";
import { ManualClock } from "../../../../support/manual-clock.ts";

const never = new Promise<never>(() => {});

test.each([
  [60_000, 3_000],
  [1_000, 1_000],
])("a client that may close for %i ms waits %i ms for its renewal", async (closeMs, waitMs) => {
  const started = Promise.withResolvers<AbortSignal>();
  const renew = vi.spyOn(renewal, "renewOrExplain").mockImplementation((_used, { signal }) => {
    started.resolve(signal);
    return never;
  });
  onTestFinished(() => renew.mockRestore());
  const clock = new ManualClock();
  const expiring = { notBefore: new Date(0), notAfter: new Date(clock.wallMs() + 1), uris: [] };
  const options = { clock, onExpiring() {}, endpoints: [{ url: "https://127.0.0.1:1" }] };
  const watch = watchCertificate(options as never, { credentials: () => expiring } as never);
  watch?.check();
  const signal = await started.promise;
  void watch?.close(closeMs);
  await clock.advance(waitMs - 1);
  expect(signal.aborted).toBe(false);
  await clock.advance(1);
  expect(signal.aborted).toBe(true);
});

test("a server waits 2 s for the lists of a silent peer, and gives the call 4 s", async () => {
  const clock = new ManualClock();
  const call = vi.fn((..._args: unknown[]) => never);
  const island = { node: { contacts: () => ["https://127.0.0.1:1"] }, peers: { call } };
  const certificates = { storedSerials: [] };
  const deps = { clock, island, certificates } as unknown as RevocationDependencies;
  const revocations = new ClusterRevocations(deps);
  vi.spyOn(revocations, "withOwnStore").mockResolvedValue();
  const caughtUp = vi.fn();
  void revocations.catchUp().then(caughtUp);
  await clock.advance(1_999);
  expect(caughtUp).not.toHaveBeenCalled();
  await clock.advance(1);
  expect(caughtUp).toHaveBeenCalled();
  expect(call.mock.calls[0]?.at(-1)).toMatchObject({ timeoutMs: 4_000 });
});
