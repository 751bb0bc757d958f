/**
 * Takes HTTP/1.1 and passes it on over one HTTP/2 connection, so that any suite can use that. There
 * is no TLS, because an identity would change the owners that the suites expect.
 */

import { createServer, type IncomingHttpHeaders } from "node:http";
import { type ClientHttp2Session, connect } from "node:http2";
import type { ServedLockd } from "../../../src/api/lockd.ts";
import { SystemClock } from "../../../src/platform/clock.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import { silentTelemetry } from "../../../src/ports/telemetry.ts";
import { http2Server } from "../../../src/server/http/http2-server.ts";
import { Listener, listen } from "../../../src/server/listener.ts";
import { Router } from "../../../src/server/router.ts";
import { featureRoutes } from "../../support/routes.ts";

const loopback = { proto: "tcp", host: "127.0.0.1", port: 0 } as const;

const ofOneHop = /^(:.*|connection|keep-alive|transfer-encoding|upgrade|host|te|expect)$/;

export async function startHttp2Bridge(lockd: ServedLockd) {
  const onBug = (error: Error): never => {
    throw error;
  };
  const clock = new SystemClock();
  const random = systemRandom();
  const router = new Router({
    version: "1.2.3",
    lockd,
    featureRoutes,
    clock,
    random,
    telemetry: silentTelemetry,
    onBug,
  });
  const parts = { router, clock, streamsMax: 1024 };
  const back = new Listener(http2Server({ ...parts, handle: router.handle.bind(router) }));
  const session = connect(await listen(back.server, loopback), { maxSessionMemory: 1_000 });
  const front = relayTo(session);
  return {
    url: await listen(front, loopback),
    async close(): Promise<void> {
      front.close().closeAllConnections();
      session.destroy();
      await back.closeNow();
    },
  };
}

function relayTo(session: ClientHttp2Session) {
  return createServer({ requestTimeout: 0, keepAliveTimeout: 0 }, (request, response) => {
    const gone = new AbortController();
    const cancel = (): void => gone.abort();
    const stream = session.request(
      { ":method": request.method, ":path": request.url, ...passed(request.headers) },
      { signal: gone.signal, endStream: false },
    );
    request.pipe(stream);
    const { socket } = request;
    socket.once("end", cancel);
    response.once("close", () => {
      socket.off("end", cancel);
      if (!response.writableFinished) cancel();
    });
    stream.on("error", () => response.destroy());
    stream.on("trailers", (trailers) => response.addTrailers(passed(trailers)));
    stream.on("response", (headers) => {
      response.writeHead(Number(headers[":status"]), passed(headers)).flushHeaders();
      stream.pipe(response);
    });
  });
}

/** The headers to pass on, in the spelling of HTTP/1.1, which some cases match as text. */
function passed(headers: IncomingHttpHeaders) {
  const spelt = (name: string) => name.replace(/\b[a-z]/g, (letter) => letter.toUpperCase());
  const own = Object.entries(headers).filter(([name]) => !ofOneHop.test(name));
  return Object.fromEntries(own.map(([name, value]) => [spelt(name), String(value)]));
}
