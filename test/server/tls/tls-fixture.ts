/** A server with mutual TLS whose clock the test moves, and its clients. */
import type { ConnectionOptions } from "node:tls";
import { expect, onTestFinished } from "vitest";
import type { Instant } from "../../../src/ports/clock.ts";
import type { LogFields } from "../../../src/ports/telemetry.ts";
import { ConnectionGuard } from "../../../src/server/protection/connection-guard.ts";
import { TestCa } from "../../support/certificates.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { startRealServer, type TestTls, tlsOptionsFor } from "../../support/real-server.ts";
import { until } from "../../support/until.ts";
import { logLines } from "../protection/log-lines.ts";
import { RawConnection } from "../raw-http.ts";
import { Http2Client, presenting } from "../tls-clients.ts";

export const ca = await TestCa.make();
export const serverBundle = await ca.server();
export const user = await ca.client({ ALL: "rw" });

export const health = "GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n";

export const guardLimits = { threshold: 5, windowMs: 30_000, blockMs: 300_000, probeMs: 250 };

/** Starts today, so that fresh certificates are valid. */
export class TodaysClock extends ManualClock {
  readonly #aheadMs = Date.now() - super.wallMs();

  override wallMs(): Instant {
    return (super.wallMs() + this.#aheadMs) as Instant;
  }
}

type Options = Omit<Parameters<typeof startRealServer>[0], "tls"> &
  Partial<TestTls> & { readonly isGuarded?: boolean };

export async function tlsFixture(options: Options = {}) {
  const clock = new TodaysClock();
  const { telemetry, lines } = logLines();
  const guard = new ConnectionGuard({ limits: guardLimits, clock, telemetry });
  const server = await startRealServer({
    ...options,
    telemetry,
    tls: { server: serverBundle, ...options },
    serverOptions: { clock, ...(options.isGuarded && { guard }), ...options.serverOptions },
  });
  const { url } = server;
  const ends: (() => void)[] = [];
  onTestFinished(async () => {
    for (const end of ends) end();
    await server.stop();
  });
  const http1 = (tls: ConnectionOptions = presenting(user)): RawConnection => {
    const raw = new RawConnection(url, tls);
    ends.push(() => raw.socket.destroy());
    return raw;
  };
  return {
    url,
    server,
    clock,
    lines,
    logged: (fields: LogFields) =>
      until(() => expect(lines).toContainEqual(expect.objectContaining(fields))),
    http1,
    http2(tls: ConnectionOptions = presenting(user)): Http2Client {
      const client = new Http2Client(url, tls);
      ends.push(() => client.session.destroy());
      return client;
    },
    /** "served", or all that a refused client receives. */
    async visit(tls: ConnectionOptions): Promise<string> {
      const raw = http1(tls);
      raw.say(health);
      return raw.until(/^HTTP\/1.1 200 /).then(
        () => "served",
        () => raw.received,
      );
    },
    reload: (tls: Partial<TestTls>) =>
      server.server.useTls(tlsOptionsFor({ server: serverBundle, ...tls }).material),
  };
}
