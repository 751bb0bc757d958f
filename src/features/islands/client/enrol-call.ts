/**
 * Sends `POST /v1/tc/enroll`. A newcomer knows only a hash of the CA's key, which OpenSSL cannot
 * check. So this makes its own connection, and checks the server's certificate before it writes.
 */
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { request as httpRequest, type IncomingMessage } from "node:http";
import { connect as connectTcp } from "node:net";
import { buffer } from "node:stream/consumers";
import { connect, type TLSSocket } from "node:tls";
import type { Enrolment, EnrolRequest } from "../../../api/enrolment.ts";
import { LockdError, LockdProtocolError, LockdTransportError } from "../../../api/errors.ts";
import { isIslandName } from "../../../api/island-name.ts";
import { enrolmentCalls } from "../../../api/operations/enrolment.ts";
import { writeFields } from "../../../api/operations/fields.ts";
import { reasonOf } from "../../../api/usage-error.ts";
import {
  addressOf,
  type Endpoint,
  parseEndpoints,
} from "../../../client/transports/http/endpoints.ts";
import { readResponse } from "../../../client/transports/http/read-response.ts";
import { errorOfResponse } from "../../../client/transports/http/response-error.ts";
import { altNamesOf, rolesOf, usages } from "../../../security/certificate.ts";
import { isPinnedCa } from "../security/token.ts";

/** Longer than the server waits for the lock of its directory. */
const timeoutMs = 20_000;

export interface EnrolTarget {
  readonly endpoint: string;
  /** Identifies the CA whose server certificate the peer must have. */
  readonly pin: Buffer;
  /** The certificate to present, and its key, in PEM. */
  readonly presents: { readonly cert: string; readonly key: string | Buffer };
  /** The error for a server that is up, but hangs up on that certificate. */
  readonly refusal: () => Error;
  readonly nowMs: number;
  readonly signal?: AbortSignal | undefined;
}

/** Makes one attempt. @throws tls_fatal, transport, the server's error, the signal's reason */
export async function callEnrol(target: EnrolTarget, request: EnrolRequest): Promise<Enrolment> {
  const { endpoint, presents } = target;
  const timeout = AbortSignal.timeout(timeoutMs);
  const signal = AbortSignal.any([timeout, ...(target.signal ? [target.signal] : [])]);
  const address = addressOf(parseEndpoints(endpoint)[0] as Endpoint);
  const socket = connect({ ...address, ...presents, ca: [], rejectUnauthorized: false });
  let isProven = false;
  try {
    await once(socket, "secureConnect", { signal });
    const problem = serverProblem(socket, target);
    if (problem !== undefined) {
      throw new LockdTransportError("tls_fatal", `${endpoint} ${problem}; nothing was sent`);
    }
    isProven = true;
    return await post(socket, endpoint, request, signal);
  } catch (cause) {
    target.signal?.throwIfAborted();
    if (cause instanceof LockdError) throw cause;
    // With TLS 1.3 a refusal looks like a server that died, except that the port stays open.
    if (isProven && !timeout.aborted && (await isListening(address, signal)))
      throw target.refusal();
    const reason = timeout.aborted ? `no response in ${timeoutMs / 1000} s` : failureText(cause);
    throw new LockdTransportError("transport", `cannot reach ${endpoint}: ${reason}`, { cause });
  } finally {
    socket.on("error", () => {}).destroy();
  }
}

/** Why the peer is not a server of the pinned CA. A client's certificate must not pass. */
function serverProblem(socket: TLSSocket, target: EnrolTarget): string | undefined {
  const { raw, issuerCertificate } = socket.getPeerCertificate(true);
  const [leaf, ca] = [raw, issuerCertificate?.raw].map((der) => der && new X509Certificate(der));
  if (!leaf || !ca || !isPinnedCa(target, ca) || !leaf.verify(ca.publicKey)) {
    return "has a certificate from another CA: check the address, or ask for a new token";
  }
  const roles = rolesOf(altNamesOf(leaf).uris).map(({ role }) => role);
  if (leaf.ca || !leaf.keyUsage?.includes(usages.serverAuth) || roles.join() !== "server") {
    return "has a certificate from the right CA, but not a server's";
  }
  const { nowMs } = target;
  const isValid = leaf.validFromDate.getTime() <= nowMs && nowMs <= leaf.validToDate.getTime();
  return isValid ? undefined : "has a certificate that is not valid now: check both clocks";
}

async function post(socket: TLSSocket, endpoint: string, body: EnrolRequest, signal: AbortSignal) {
  const { enrol } = enrolmentCalls;
  const headers = { "content-type": "application/json", host: new URL(endpoint).host };
  const options = { method: "POST", path: enrol.path, headers, signal };
  const sent = httpRequest({ ...options, createConnection: () => socket });
  // A failure after the response's head also ends its body, and is reported there.
  sent.on("error", () => {}).end(JSON.stringify(writeFields(enrol.request, body)));
  const [response] = (await once(sent, "response")) as [IncomingMessage];
  const status = response.statusCode ?? 0;
  const raw = { status, headers: response.headers, body: await buffer(response) };
  if (status !== 200) throw errorOfResponse(raw, { endpoint });
  const enrolment = readResponse(enrol.response, raw);
  // A client names a context and a file after it.
  if (enrolment.inviterName === undefined || isIslandName(enrolment.inviterName)) return enrolment;
  throw new LockdProtocolError("protocol", `${endpoint} sent an invalid name for its island`);
}

async function isListening(address: { host: string; port: number }, signal: AbortSignal) {
  const socket = connectTcp(address);
  const connected = await once(socket, "connect", { signal }).catch(() => undefined);
  socket.on("error", () => {}).destroy();
  return connected !== undefined;
}

function failureText(error: unknown): string {
  const { code = "" } = error as NodeJS.ErrnoException;
  if (/^ERR_SSL_(WRONG_VERSION|PACKET_LENGTH)/.test(code)) return "it does not speak TLS";
  // The error for a host with several addresses has no message.
  return reasonOf(error) || code;
}
