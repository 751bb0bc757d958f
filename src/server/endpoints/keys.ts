/** The hand-written endpoints for leases and states. */

import { anyNamespace } from "../../api/access.ts";
import { parseDecimal } from "../../api/decimals.ts";
import { failure, LockdApiError } from "../../api/errors.ts";
import type { AcquireRequest, Lockd, UpdateResult } from "../../api/lockd.ts";
import { missingToken } from "../../api/missing-token.ts";
import { keepsCaseHeader, keyCalls } from "../../api/operations/keys.ts";
import type { Exchange } from "../http/exchange.ts";
import { nonBlank } from "../http/query-string.ts";
import { collectLongText, collectText, stateBody } from "../http/request-body.ts";
import { sendBody } from "../http/response-streams.ts";
import { bodyBytesMaxDefault, bodyValuesMax } from "../limits.ts";
import { decodeBody } from "../request-json.ts";
import { bodyReader, headersOf, jsonOf, readHead, routesOf, sendResult } from "./from-table.ts";

const readAcquire = bodyReader(keyCalls.acquire);

/** A separate function, so that the body's text can be collected while the caller waits. */
async function acquireRequest(exchange: Exchange): Promise<AcquireRequest> {
  const text = await collectText(exchange, bodyBytesMaxDefault, "invalid_body");
  const request = readAcquire(text, exchange);
  return {
    ...request,
    txnId: nonBlank(request.txnId) ?? exchange.header("x-txn-id"),
    returnState: exchange.header("x-lockd-return-state") === "1",
  };
}

/**
 * A client that names the kind of its transaction must say that it keeps case: one that folds the
 * keys of a transaction itself would use one lease for two keys. @throws invalid_namespace
 */
export async function refuseExactNamespace(lockd: Pick<Lockd, "queries">, request: AcquireRequest) {
  const { namespace, keys } = await lockd.queries.namespaceConfig({ namespace: request.namespace });
  if (keys === undefined) return;
  const detail =
    `namespace ${namespace} has exact keys, which this client would fold; upgrade it ` +
    "(a client that keeps case sends X-Lockd-Keeps-Case: 1)";
  throw failure("invalid_namespace", detail);
}

async function acquire(exchange: Exchange): Promise<void> {
  const request = await acquireRequest(exchange);
  const lockd = exchange.lockdFor(keyCalls.acquire, request);
  if (request.txnLocal !== undefined && exchange.header(keepsCaseHeader) === undefined) {
    await refuseExactNamespace(lockd, request);
  }
  if (request.blockSeconds !== -1) exchange.forgetHeaders();
  const result = await lockd.acquire(request, exchange);
  const headers = [
    "X-Fencing-Token",
    String(result.fencingToken),
    "X-Key-Version",
    String(result.version),
  ];
  if (result.replayed === true) headers.push("X-Idempotent-Replay", "true");
  if (result.folded === true) headers.push("X-Lockd-Key-Folded", "true");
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
      throw missingToken();
    }
    throw error;
  }
}

/** Limit of a mutate's body if json-max is higher: it is parsed as one string. */
const mutateBodyBytesMax = 256 * 1024 * 1024;

const metadataBodyBytesMax = 4096;

async function get(exchange: Exchange): Promise<void> {
  await exchange.endOfTurn();
  const request = readHead(keyCalls.get, exchange);
  const state = await exchange.lockdFor(keyCalls.get, request).get(request, exchange);
  // A get has no body; discard any that was sent.
  exchange.request.resume();
  if (!state.exists) {
    exchange.empty(204);
    return;
  }
  const headers = ["Content-Type", "application/json", ...headersOf(keyCalls.get.response, state)];
  await sendBody(exchange, state.body, state.size, headers);
}

async function update(exchange: Exchange): Promise<void> {
  const body = await stateBody(exchange);
  const request = readHead(keyCalls.update, exchange);
  const lockd = exchange.lockdFor(keyCalls.update, request);
  sendUpdated(exchange, await lockd.update(request, body, exchange));
}

const readMutate = bodyReader(keyCalls.mutate);

async function mutate(exchange: Exchange): Promise<void> {
  // The minimum permission for a mutate, whichever namespace the body turns out to name.
  const namespace = nonBlank(exchange.query.get("namespace")) ?? anyNamespace;
  const { jsonBytesMax } = exchange.lockdFor(
    { access: () => [{ access: "write", namespace }] },
    {},
  );
  const text = await collectLongText(exchange, {
    bytesMax: Math.min(jsonBytesMax, mutateBodyBytesMax),
    tooLargeCode: "document_too_large",
    valuesMax: bodyValuesMax,
    access: "write",
    checkHead: () => requireLease(exchange),
  });
  // A missing key is reported before any error in the body.
  const hasKey = (exchange.query.get("key") ?? "").trim() !== "";
  const { mutations = [], ...rest } = readMutate(hasKey ? text : "{}", exchange);
  const request = { ...rest, mutations };
  const lockd = exchange.lockdFor(keyCalls.mutate, request);
  const result = await lockd.mutate(request, exchange);
  const counters = Object.entries(result.counters).flatMap(([name, value]) => {
    const words = name.replace(/^[a-z]|[A-Z]/g, (letter) => `-${letter.toUpperCase()}`);
    return [`X-Lockd-Mutate${words}`, String(value)];
  });
  sendUpdated(exchange, result, counters);
}

/** Fails early. The engine checks the same, but only after the body is read and parsed. */
function requireLease(exchange: Exchange): void {
  const { key, leaseId, txnId, fencingToken } = readHead(keyCalls.remove, exchange);
  if (!key?.trim()) throw failure("missing_key", "no key given");
  if (!leaseId) throw failure("missing_lease", "no lease id given; send the header X-Lease-ID");
  if (!txnId) throw failure("missing_txn", "no transaction id given; send the header X-Txn-ID");
  if (!fencingToken) throw missingToken();
}

function sendUpdated(
  exchange: Exchange,
  result: UpdateResult,
  moreHeaders: readonly string[] = [],
): void {
  const { released, ...fields } = result;
  const headers = [...headersOf(keyCalls.update.response, fields), ...moreHeaders];
  if (released) headers.push("X-Lockd-Released", "commit");
  exchange.json(200, jsonOf(keyCalls.update, result), headers);
}

async function remove(exchange: Exchange): Promise<void> {
  exchange.request.resume();
  const request = readHead(keyCalls.remove, exchange);
  const result = await exchange.lockdFor(keyCalls.remove, request).remove(request, exchange);
  const { newVersion, fencingToken } = result;
  const headers = ["X-Key-Version", String(newVersion), "X-Fencing-Token", String(fencingToken)];
  exchange.json(200, jsonOf(keyCalls.remove, result), headers);
}

async function metadata(exchange: Exchange): Promise<void> {
  const queryHidden = await queryHiddenOf(exchange);
  const request = { ...readHead(keyCalls.updateMetadata, exchange), queryHidden };
  const lockd = exchange.lockdFor(keyCalls.updateMetadata, request);
  sendResult(exchange, keyCalls.updateMetadata, await lockd.updateMetadata(request, exchange));
}

/**
 * The header overrides the body. A bad body is passed on as a bad value, so that the engine rejects
 * it with the same code, but only after it has checked key, lease and token.
 */
async function queryHiddenOf(exchange: Exchange): Promise<boolean | string | undefined> {
  const header = exchange.header("x-lockd-meta-query-hidden")?.trim();
  try {
    const text = await collectText(exchange, metadataBodyBytesMax, "invalid_metadata");
    const { request } = keyCalls.updateMetadata;
    const body = text.trim() === "" ? {} : decodeBody(text, request, { code: "invalid_metadata" });
    return header === undefined || header === "" ? (body.query_hidden as boolean) : header;
  } catch (error) {
    if (error instanceof LockdApiError && error.code === "request_timeout") throw error;
    return error instanceof Error ? error.message : "a bad body";
  }
}

export const keyRoutes = routesOf(keyCalls, [
  { operation: keyCalls.acquire, run: acquire },
  { operation: keyCalls.keepAlive, run: keepAlive },
  { operation: keyCalls.release, run: release },
  { operation: keyCalls.get, run: get },
  { operation: keyCalls.update, run: update },
  { operation: keyCalls.mutate, run: mutate },
  { operation: keyCalls.remove, run: remove },
  { operation: keyCalls.updateMetadata, run: metadata },
]);
