/** The connection guard in front of real sockets. */
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { Duplex } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import { connect as connectTls } from "node:tls";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { ConnectionGuard } from "../../src/server/protection/connection-guard.ts";
import { TestCa } from "../support/certificates.ts";
import { ManualClock } from "../support/manual-clock.ts";
import { startRealServer } from "../support/real-server.ts";
import { until } from "../support/until.ts";
import { logLines } from "./protection/log-lines.ts";
import { RawConnection } from "./raw-http.ts";
import { ca, guardLimits, health, tlsFixture, user } from "./tls/tls-fixture.ts";
import { presenting } from "./tls-clients.ts";

function guardEvents(lines: readonly { readonly event: string }[]): string[] {
  return lines.flatMap(({ event }) => /^lockd\.connguard\.(\w+)/.exec(event)?.[1] ?? []);
}

describe("with TLS", () => {
  const tcpTo = (url: string) => connect(Number(new URL(url).port), "127.0.0.1").resume();

  /** Five connections that the server refuses, each for another reason. */
  async function refusedFiveTimes(fixture: Awaited<ReturnType<typeof tlsFixture>>): Promise<void> {
    const revoked = await ca.client();
    fixture.reload({ denied: [revoked.serial] });
    await fixture.visit(presenting(revoked));
    await fixture.visit({ rejectUnauthorized: false });
    await fixture.visit({
      ...presenting(await (await TestCa.make()).client()),
      rejectUnauthorized: false,
    });
    for (const bytes of [health, "\x01garbage"]) await leave(tcpTo(fixture.url).end(bytes));
    await fixture.logged({ event: "lockd.connguard.blocked", reason: "tls_handshake" });
  }

  const leave = (socket: Socket) =>
    new Promise((left) => socket.on("error", () => {}).on("close", left));

  test("a good client at a blocked address is delayed, and ends the block", async () => {
    const fixture = await tlsFixture({ isGuarded: true });
    await refusedFiveTimes(fixture);
    const schedule = vi.spyOn(fixture.clock, "schedule");
    const visit = fixture.visit(presenting(user));
    await until(() => expect(schedule).toHaveBeenCalledWith(100, expect.anything()));
    await fixture.clock.advance(100);
    expect(await visit).toBe("served");
    expect(await fixture.visit(presenting(user))).toBe("served");
    const after = ["engaged", "blocked", "disengaged"];
    expect(guardEvents(fixture.lines)).toEqual([...Array(4).fill("suspicious"), ...after]);
  });

  test("a flood from a blocked address is closed without a byte", async () => {
    const fixture = await tlsFixture({ isGuarded: true });
    await refusedFiveTimes(fixture);
    const flood = Array.from({ length: 11 }, () => tcpTo(fixture.url).end(health));
    await Promise.race(flood.map(leave));
    expect(flood.map(({ bytesRead }) => bytesRead)).toEqual(Array(11).fill(0));
    expect(guardEvents(fixture.lines).at(-1)).toBe("rejected");
  });

  test.each([
    ["a port check that closes", (url: string) => tcpTo(url).end()],
    [
      "a port check that resets",
      (url: string) =>
        tcpTo(url).on("connect", function (this: Socket) {
          this.resetAndDestroy();
        }),
    ],
    ["half a greeting", (url: string) => tcpTo(url).end("\x16\x03\x01")],
    ["a handshake that is given up", givingUp],
  ])("%s is not held against its address", async (_, begin) => {
    const fixture = await tlsFixture({ isGuarded: true });
    for (let count = 0; count < 6; count += 1) await leave(begin(fixture.url));
    expect(await fixture.visit(presenting(user))).toBe("served");
    expect(guardEvents(fixture.lines)).toEqual([]);
  });

  /** Sends the greeting of a good client, and leaves when the server's response comes. */
  function givingUp(url: string): Socket {
    const socket = tcpTo(url).once("data", () => socket.destroy());
    const line = new Duplex({ read() {}, write: (bytes, _, done) => socket.write(bytes, done) });
    const client = connectTls({ ...presenting(user), socket: line }).on("error", () => {});
    return socket.once("close", () => client.destroy());
  }

  test.each(["", "\x16\x03\x01"])("a handshake that stops at %j blocks nobody", async (bytes) => {
    const fixture = await tlsFixture({ isGuarded: true });
    const slow = tcpTo(fixture.url);
    slow.write(bytes);
    await once(slow, "connect");
    expect(await fixture.visit(presenting(user))).toBe("served");
    await Promise.all([once(slow, "close"), fixture.clock.advance(10_000)]);
    const unfinished = tcpTo(fixture.url);
    await once(unfinished, "connect");
    expect(await fixture.visit(presenting(user))).toBe("served");
    await fixture.server.stop();
    expect(guardEvents(fixture.lines)).toEqual(["deadline"]);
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

  test("silence is dropped, but neither it nor a port check blocks anybody", async () => {
    const { clock, lines, accepted } = await plainStory();
    for (let count = 0; count < 6; count += 1) {
      const silent = await accepted();
      await clock.advance(250);
      await silent.closed();
      const check = await accepted();
      check.hangUp();
      await check.closed();
    }
    expect(guardEvents(lines)).toEqual(Array(6).fill("deadline"));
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
