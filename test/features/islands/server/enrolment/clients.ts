/** Two islands in this process, and clients that enrolled some time ago. */
import type { TestContext } from "vitest";
import { HttpLockd } from "../../../../../src/client/transports/http/http-lockd.ts";
import type { HttpLockdOptions } from "../../../../../src/client/transports/http/http-options.ts";
import type { InvitationOptions } from "../../../../../src/features/islands/client/invite.ts";
import { readClient } from "../../../../../src/security/bundle-file.ts";
import { serialOf } from "../../../../../src/security/certificate.ts";
import { readCredentials } from "../../../../../src/security/client-credentials.ts";
import { dayMs, type Machine, machine } from "./fixture.ts";

export const hungUp = /hangs up on/;

export const serialIn = (file: string): string => serialOf(readClient(file).leaf);

/** The island eu has the CA. Only its server runs. */
export async function twoIslands(context: TestContext) {
  const [eu, us] = [await machine(context, "eu"), await machine(context, "us")];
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
    ...{ eu, us, first, open },
    operator: (island: Machine) => open(island.at("server.pem"), island).revocations,
    /** Returns the bundle's file. It is issued in the past, as OpenSSL reads the real clock. */
    async enrol(name: string, daysAgo = 0, more: Partial<InvitationOptions> = {}) {
      const [client, token] = [await machine(context, name), await eu.invite("client", name, more)];
      eu.clock.aheadMs = -daysAgo * dayMs;
      await client.connect(token);
      eu.clock.aheadMs = 0;
      return client.at("client.pem");
    },
    /** Makes one call, as a short command does, and returns its warnings. */
    async command(file: string, island: Machine, more: HttpLockdOptions = {}) {
      const warnings: string[] = [];
      const lockd = open(file, island, { onExpiring: (text) => warnings.push(text), ...more });
      await lockd.status({ key: "k" }).finally(() => lockd.close());
      return warnings;
    },
  };
}
