/** The connection guard in front of real sockets. */
import { once } from "node:events";
import { connect } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { ConnectionGuard } from "../../src/server/protection/connection-guard.ts";
import { ManualClock } from "../support/manual-clock.ts";
import { startRealServer } from "../support/real-server.ts";
import { until } from "../support/until.ts";
import { logLines } from "./protection/log-lines.ts";
import { RawConnection } from "./raw-http.ts";
import { ca, guardLimits, health, tlsStory, user } from "./tls/tls-story.ts";
import { presenting } from "./tls-clients.ts";

function guardEvents(lines: readonly { readonly event: string }[]): string[] {
  return lines.flatMap(({ event }) => /^lockd\.connguard\.(\w+)/.exec(event)?.[1] ?? []);
}

describe("with TLS", () => {
  const tcpTo = (url: string) => connect(Number(new URL(url).port), "127.0.0.1").resume();

  test("five failed handshakes of any kind block new connections for five minutes", async () => {
    const story = await tlsStory({ isGuarded: true });
    const kept = story.http2();
    await kept.ask("/healthz");
    await story.visit({ rejectUnauthorized: false });
    // One that does not trust the server, a port check, half a handshake, and another protocol.
    await story.visit({});
    for (const bytes of ["", "\x16\x03\x01", "\x01garbage"])
      tcpTo(story.url)
        .on("error", () => {})
        .end(bytes);
    await story.logged({ event: "lockd.connguard.blocked", reason: "tls_handshake" });
    expect(await story.visit(presenting(user))).toBe("");
    expect((await kept.ask("/healthz")).status).toBe(200);
    await story.clock.advance(guardLimits.blockMs);
    expect(await story.visit(presenting(user))).toBe("served");
    const after = ["engaged", "blocked", "rejected", "disengaged"];
    expect(guardEvents(story.lines)).toEqual([...Array(4).fill("suspicious"), ...after]);
  });

  test("clients that gave up on a stalled server are not to blame", async () => {
    const story = await tlsStory({ isGuarded: true });
    await story.clock.sleep(15_000);
    for (let count = 0; count < 6; count += 1) await once(tcpTo(story.url).end(), "close");
    expect(await story.visit(presenting(user))).toBe("served");
    await story.clock.advance(5_000);
    tcpTo(story.url).end();
    await until(() => expect(guardEvents(story.lines)).toEqual(["suspicious"]));
  });

  test("a revoked certificate counts, except for a minute after it was cut off", async () => {
    const story = await tlsStory({ isGuarded: true });
    const open = story.http2();
    await open.ask("/healthz");
    story.reload({ denied: [user.serial] });
    await open.closed();
    for (let tries = 0; tries < 6; tries += 1) await story.visit(presenting(user));
    expect(await story.visit(presenting(await ca.client()))).toBe("served");
    await story.clock.advance(60_000);
    await story.visit(presenting(user));
    await story.logged({ event: "lockd.connguard.suspicious" });
    await story.server.stop();
    expect(guardEvents(story.lines)).toEqual(["suspicious"]);
  });

  test.each(["", "\x16\x03\x01"])("a handshake that stops at %j blocks nobody", async (bytes) => {
    const story = await tlsStory({ isGuarded: true });
    const slow = tcpTo(story.url);
    slow.write(bytes);
    await once(slow, "connect");
    expect(await story.visit(presenting(user))).toBe("served");
    await Promise.all([once(slow, "close"), story.clock.advance(10_000)]);
    const unfinished = tcpTo(story.url);
    await once(unfinished, "connect");
    expect(await story.visit(presenting(user))).toBe("served");
    await story.server.stop();
    expect(guardEvents(story.lines)).toEqual(["deadline"]);
  });
});

describe("without TLS", () => {
  async function plainStory(sparesLoopback = false) {
    const clock = new ManualClock();
    const { lines, telemetry } = logLines();
    const guard = new ConnectionGuard({ limits: guardLimits, clock, telemetry });
    const server = await startRealServer({ serverOptions: { clock, guard, sparesLoopback } });
    /** A connection that the server has accepted, as a later one has been served. */
    const accepted = async (): Promise<RawConnection> => {
      const raw = new RawConnection(server.url);
      onTestFinished(() => void raw.socket.destroy());
      await once(raw.socket, "connect");
      const later = new RawConnection(server.url);
      later.socket.end(health);
      await later.until(/ 200 /);
      return raw;
    };
    onTestFinished(() => server.stop());
    return { clock, lines, accepted };
  }

  test("silence is dropped and counted, and so is a port check", async () => {
    const { clock, lines, accepted } = await plainStory();
    const silent = await accepted();
    await clock.advance(250);
    await silent.closed();
    (await accepted()).hangUp();
    await until(() =>
      expect(lines.map(({ reason }) => reason)).toEqual(["zero_connect", "zero_connect"]),
    );
  });

  test("a first byte in time is not lost, even if the server stood still meanwhile", async () => {
    const { clock, lines, accepted } = await plainStory();
    const schedule = vi.spyOn(clock, "schedule");
    const raw = await accepted();
    // The byte is sent and the probe falls due without a turn of the event loop in between.
    const [probe] = schedule.mock.calls.filter(([delayMs]) => delayMs === guardLimits.probeMs);
    await sleep(0);
    raw.say(health.slice(0, 1));
    probe?.[1]();
    await clock.advance(250);
    raw.say(health.slice(1));
    await raw.until(/^HTTP\/1.1 200 /);
    expect(lines).toEqual([]);
  });

  test("programs on this machine may connect early and check the port", async () => {
    const { clock, lines, accepted } = await plainStory(true);
    const early = await accepted();
    for (let check = 0; check < 6; check += 1) (await accepted()).hangUp();
    await clock.advance(1_000);
    early.say(health);
    await early.until(/ 200 /);
    expect(lines).toEqual([]);
  });
});
