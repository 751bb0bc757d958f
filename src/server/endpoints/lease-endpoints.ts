import { parseDecimal } from "../../api/decimals.ts";
import { failure } from "../../api/errors.ts";
import type { AcquireRequest } from "../../api/lockd.ts";
import { keyCalls } from "../../api/operations/keys.ts";
import type { Exchange } from "../exchange.ts";
import { bodyBytesMaxDefault } from "../limits.ts";
import { bodyReader, headerFlag, jsonOf, sendResult } from "../operation-endpoint.ts";
import { nonBlank } from "../query-string.ts";
import { collectText } from "../request-body.ts";
import type { Route } from "../route.ts";

const readAcquire = bodyReader(keyCalls.acquire);

/** In a function of its own, so that nothing of the body is held while the caller waits. */
async function acquireRequest(exchange: Exchange): Promise<AcquireRequest> {
  const text = await collectText(exchange, bodyBytesMaxDefault, "invalid_body");
  const request = readAcquire(text, exchange);
  return {
    ...request,
    txnId: nonBlank(request.txnId) ?? exchange.header("x-txn-id"),
    txnLocal: request.txnLocal ?? headerFlag(exchange, keyCalls.acquire.request.txnLocal),
    returnState: exchange.header("x-lockd-return-state") === "1",
  };
}

async function acquire(exchange: Exchange): Promise<void> {
  const request = await acquireRequest(exchange);
  const lockd = exchange.lockdFor(keyCalls.acquire, request);
  if (request.blockSeconds !== -1) exchange.forgetHeaders();
  const result = await lockd.acquire(request, exchange);
  const headers = [
    "X-Fencing-Token",
    String(result.fencingToken),
    "X-Key-Version",
    String(result.version),
  ];
  if (result.replayed === true) headers.push("X-Idempotent-Replay", "true");
  const json = jsonOf(keyCalls.acquire, result);
  const { state } = result;
  if (request.returnState !== true || !(state?.body instanceof Uint8Array)) {
    exchange.json(200, json, headers);
    return;
  }
  headers.push("X-Lockd-Returned-State", state.exists ? String(state.size) : "none");
  headers.push("Content-Type", "application/vnd.lockd.acquire-with-state");
  exchange.send(200, Buffer.concat([Buffer.from(json), state.body]), headers);
}

const readKeepAlive = bodyReader(keyCalls.keepAlive);

async function keepAlive(exchange: Exchange): Promise<void> {
  const body = await leaseRequest(exchange, readKeepAlive);
  const request = { ...body, txnId: nonBlank(exchange.header("x-txn-id")?.trim()) ?? body.txnId };
  const lockd = exchange.lockdFor(keyCalls.keepAlive, request);
  sendResult(exchange, keyCalls.keepAlive, await lockd.keepAlive(request, exchange));
}

const readRelease = bodyReader(keyCalls.release);

async function release(exchange: Exchange): Promise<void> {
  const request = await leaseRequest(exchange, readRelease);
  const { lost } = await exchange.lockdFor(keyCalls.release, request).release(request, exchange);
  exchange.json(200, lost === true ? '{"released":true,"lost":true}' : '{"released":true}', []);
}

/** Reads the request. A missing or malformed fencing token is reported before a bad body. */
async function leaseRequest<Request>(
  exchange: Exchange,
  read: (text: string, exchange: Exchange) => Request,
): Promise<Request> {
  try {
    return read(await collectText(exchange, bodyBytesMaxDefault, "invalid_body"), exchange);
  } catch (error) {
    const token = exchange.header("x-fencing-token");
    if (parseDecimal(token, "invalid_fencing_token", "the fencing token") === undefined) {
      throw failure("missing_fencing_token", "no fencing token given");
    }
    throw error;
  }
}

export const leaseRoutes: readonly Route[] = [
  { operation: keyCalls.acquire, run: acquire },
  { operation: keyCalls.keepAlive, run: keepAlive },
  { operation: keyCalls.release, run: release },
];
