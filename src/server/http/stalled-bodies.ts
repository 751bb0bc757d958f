/**
 * Ends requests whose body stops or only trickles. Time counts only while the server is ready to
 * read: a socket's own timeout would also blame the client for a slow store.
 */
import { failure } from "../../api/errors.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Router } from "../router.ts";
import { type HttpRequest, type HttpResponse, hasNoBody } from "./messages.ts";

/** A client that sends Content-Length has its bytes ready; others may be reading from a pipe. */
const idleSecondsDefault = { announced: 60, unannounced: 5 * 60 };

/** A body must grow by `bytesMin` within `timeouts` times the idle timeout. */
const trickle = { bytesMin: 1024, timeouts: 10 };

const checksPerTimeout = 10;

export interface StallOptions {
  readonly clock: Clock;
  /** How long a request's body may stall; 0: for ever; undefined: the defaults. */
  readonly bodyIdleTimeoutMs?: number | undefined;
}

/** Covers only the body: the waits and streams that follow it may be idle for any time. */
export function limitStalls(
  router: Router,
  request: HttpRequest,
  response: HttpResponse,
  { clock, bodyIdleTimeoutMs }: StallOptions,
): void {
  if (bodyIdleTimeoutMs === 0 || hasNoBody(request)) return;
  const kind = "content-length" in request.headers ? "announced" : "unannounced";
  // Most bodies arrive with their headers, and need no timer.
  void router.endOfTurn().then(() => {
    if (request.complete || request.destroyed) return;
    watchBody(request, response, clock, bodyIdleTimeoutMs ?? idleSecondsDefault[kind] * 1000);
  });
}

function watchBody(request: HttpRequest, response: HttpResponse, clock: Clock, idleMs: number) {
  const bytesRead = (): number => request.bytesRead ?? request.socket.bytesRead;
  let checks = 0;
  let lastByte = { checks, bytes: bytesRead() };
  let lastGrowth = lastByte;
  let hasFailed = false;
  const cut = (): void => {
    response.destroy();
    request.destroy();
  };
  const fail = (problem: string): void => {
    hasFailed = true;
    response.shouldKeepAlive = false;
    response.once("finish", cut);
    const detail = `the request's body ${problem} (the server's --body-idle-timeout)`;
    // Without a reader of the body, no handler would turn the error into a response.
    if (response.headersSent || request.listenerCount("error") === 0) cut();
    // Not `destroy`, which would close the connection before the handler has responded.
    else request.emit("error", failure("request_timeout", detail));
  };
  const check = (): void => {
    if (request.complete || request.socket.destroyed) return;
    timer = clock.schedule(idleMs / checksPerTimeout, check);
    // Do not wait for a client that does not read the error response either.
    if (hasFailed) return void (response.headersSent && cut());
    checks += 1;
    const now = { checks, bytes: bytesRead() };
    // An event stream has no use for a body, and HTTP/2 clients often leave theirs open.
    const isResponding = response.headersSent && !response.writableFinished;
    const isAwaited = request.readableFlowing === true && !isResponding;
    if (!isAwaited || now.bytes > lastByte.bytes) lastByte = now;
    if (!isAwaited || now.bytes >= lastGrowth.bytes + trickle.bytesMin) lastGrowth = now;
    if (checks - lastByte.checks >= checksPerTimeout) fail(`stood still for ${idleMs / 1000} s`);
    else if (checks - lastGrowth.checks >= checksPerTimeout * trickle.timeouts) {
      const seconds = (idleMs * trickle.timeouts) / 1000;
      fail(`grew by less than ${trickle.bytesMin} bytes in ${seconds} s`);
    }
  };
  let timer = clock.schedule(idleMs / checksPerTimeout, check);
  request.once("close", () => timer.cancel());
}
