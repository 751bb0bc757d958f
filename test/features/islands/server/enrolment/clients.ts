/** Two islands in this process, and clients that enrolled some time ago. */
import { type TestContext, vi } from "vitest";
import { HttpLockd } from "../../../../../src/client/transports/http/http-lockd.ts";
import type { HttpLockdOptions } from "../../../../../src/client/transports/http/http-options.ts";
import type { InvitationOptions } from "../../../../../src/features/islands/client/invite.ts";
import { HttpPeers } from "../../../../../src/features/islands/server/http-peers.ts";
import { readClient } from "../../../../../src/security/bundle-file.ts";
import { serialOf } from "../../../../../src/security/certificate.ts";
import { readCredentials } from "../../../../../src/security/client-credentials.ts";
import { SkippingClock } from "../../../../support/fleet.ts";
import { dayMs, type Machine, machine } from "./fixture.ts";

export const hungUp = /hangs up on/;

export const serialIn = (file: string): string => serialOf(readClient(file).leaf);

/**
 * A renewal and an exchange of lists take a peer for silent after two to five seconds, which a busy
 * machine can exceed. No peer is silent here, so those limits are this many times as long.
 * `time-limits.test.ts` and `client-renewal.test.ts` pin the real ones.
 */
const patience = 30;

/** For a client, which waits only briefly for its renewal when it closes. */
export class PatientClock extends SkippingClock {
  override schedule(delayMs: number, run: () => void) {
    return super.schedule(patience * delayMs, run);
  }
}

/** Extends the limits that follow no clock of the test: of a renewal, and of a call to a peer. */
function extendCallLimits(context: TestContext): void {
  const timeout = AbortSignal.timeout.bind(AbortSignal);
  const { call } = HttpPeers.prototype;
  const renewals = vi.spyOn(AbortSignal, "timeout");
  renewals.mockImplementation((ms) => timeout(patience * ms));
  const calls = vi.spyOn(HttpPeers.prototype, "call");
  calls.mockImplementation(function (this: HttpPeers, endpoint, operation, request, limit) {
    const longer = { ...limit, timeoutMs: patience * limit.timeoutMs };
    return call.call(this, endpoint, operation, request, longer);
  });
  context.onTestFinished(() => {
    for (const spy of [renewals, calls]) spy.mockRestore();
  });
}

/** Its server waits longer for the other's lists, at a start, an enrolment and a listing. */
async function patientIsland(context: TestContext, name: string): Promise<Machine> {
  const island = await machine(context, name);
  const schedule = island.clock.schedule.bind(island.clock);
  island.clock.schedule = (ms, run) => schedule(ms === 2_000 ? patience * ms : ms, run);
  const serve: Machine["serve"] = (more) => island.serve({ "tc-fanout-timeout": "2m", ...more });
  return { ...island, serve };
}

/** The island eu has the CA. Only its server runs. */
export async function twoIslands(context: TestContext) {
  extendCallLimits(context);
  const eu = await patientIsland(context, "eu");
  const us = await patientIsland(context, "us");
  await eu.init(Date.now() - 350 * dayMs);
  const first = await eu.serve();
  await us.join(await eu.invite("island", "us"));
  const open = (file: string, { self }: Machine, more: HttpLockdOptions = {}) => {
    const credentials = readCredentials(file);
    const lockd = new HttpLockd({ endpoints: self, credentials, failureRetries: 0, ...more });
    context.onTestFinished(() => lockd.close());
    return lockd;
  };
  return {
    eu,
    us,
    first,
    open,
    operator: (island: Machine) => open(island.at("server.pem"), island).revocations,
    /** Returns the bundle's file. It is issued in the past, as OpenSSL reads the real clock. */
    async enrol(name: string, daysAgo = 0, more: Partial<InvitationOptions> = {}) {
      const client = await machine(context, name);
      const token = await eu.invite("client", name, more);
      eu.clock.aheadMs = -daysAgo * dayMs;
      await client.connect(token);
      eu.clock.aheadMs = 0;
      return client.at("client.pem");
    },
    /** Makes one call, as a short command does, and returns its warnings. */
    async command(file: string, island: Machine, more: HttpLockdOptions = {}) {
      const warnings: string[] = [];
      const onExpiring = (text: string): void => void warnings.push(text);
      const lockd = open(file, island, { onExpiring, clock: new PatientClock(), ...more });
      await lockd.status({ key: "k" }).finally(() => lockd.close());
      return warnings;
    },
  };
}
