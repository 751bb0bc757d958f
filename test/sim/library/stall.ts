/**
 * Progress after a stall: a steady load of reads over HTTP, each with a time limit, returns to its
 * rate. A call that gives up costs its connection, and a new one takes two more round trips.
 */
import { versionPath } from "../../../src/api/versions.ts";
import { Connections } from "../../../src/client/transports/http/connections.ts";
import type { RequestDispatcher } from "../../../src/client/transports/http/http-transport.ts";
import { versionBody } from "../../support/version-response.ts";
import { replaced } from "../replaced.ts";
import { Aborted, Program } from "./program.ts";
import type { Stage } from "./stage.ts";

/** Narrow lanes need fewer calls to fill. */
const places = { all: 64, http: 8 };

/** Round trips after the stall until calls must succeed again, and the share of them that must. */
const recoveryRoundTrips = 6;
const successShareMin = 0.95;

const loadAfterStallMs = 3_000;

interface Link {
  readonly roundTripMs: number;
  readonly stallFromMs: number;
  readonly stallUntilMs: number;
}

export async function playStall(stage: Stage): Promise<void> {
  const { rng } = stage;
  const stallUntilMs = 500 + rng.between(600, 2_500);
  const link = { roundTripMs: rng.pick([10, 20, 50]), stallFromMs: 500, stallUntilMs };
  const dispatcher = dispatcherOf(stage, link);
  const restores = [
    replaced(Connections.prototype, "webSocketTo", () => () => undefined),
    replaced(Connections.prototype, "to", () => async () => dispatcher),
    replaced(stage.code.lanePlaces, "all", () => places.all),
    replaced(stage.code.lanePlaces, "http", () => places.http),
  ];
  const share = await successShare(stage, link).finally(() => {
    for (const restore of restores) restore();
  });
  if (share >= successShareMin) return;
  stage.oracle.violate("progress", "reads", `after a stall, ${share.toFixed(2)} of them succeed`);
}

async function successShare(stage: Stage, { roundTripMs, stallUntilMs }: Link): Promise<number> {
  const { rng, scheduler } = stage;
  const program = new Program(stage, "p1");
  const busyShare = rng.between(0.1, 0.7);
  const limitMs = rng.pick([400, 500, 1_000]);
  const signalShare = rng.pick([0, 0.5, 1, 1]);
  stage.note(JSON.stringify({ roundTripMs, stallUntilMs, busyShare, limitMs, signalShare }));
  const counted: Promise<boolean>[] = [];
  while (scheduler.now < stallUntilMs + loadAfterStallMs) {
    const abort = new AbortController();
    program.clock.schedule(limitMs, () => abort.abort(new Aborted()));
    const limit = rng.chance(signalShare) ? { signal: abort.signal } : { timeoutMs: limitMs };
    const read = program.client.get("k", limit).then(
      () => true,
      () => false,
    );
    if (scheduler.now > stallUntilMs + recoveryRoundTrips * roundTripMs) counted.push(read);
    await program.sleep(roundTripMs / (busyShare * places.http));
  }
  return (await Promise.all(counted)).filter(Boolean).length / counted.length;
}

/** Connections to a server on which no key has a state. */
function dispatcherOf({ scheduler }: Stage, link: Link): RequestDispatcher {
  let idleConnections = 0;
  const dispatch: RequestDispatcher["dispatch"] = ({ path }, handler) => {
    const roundTrips = idleConnections > 0 ? 1 : 3;
    idleConnections = Math.max(0, idleConnections - 1);
    const stalledMs = scheduler.now < link.stallFromMs ? 0 : link.stallUntilMs - scheduler.now;
    const response = scheduler.after(Math.max(0, stalledMs) + roundTrips * link.roundTripMs, () => {
      idleConnections += 1;
      const body = Buffer.from(path === versionPath ? versionBody : "");
      const status = path.startsWith("/readyz") || body.length > 0 ? 200 : 204;
      handler.onResponseStart(controller, status, { "content-length": `${body.length}` });
      if (body.length > 0) handler.onResponseData(controller, body);
      handler.onResponseEnd(controller);
    });
    const abort = (): void => {
      response.cancelled = true;
    };
    const controller = { abort, pause() {}, resume() {} };
    handler.onRequestStart(controller);
  };
  return { dispatch } as RequestDispatcher;
}
