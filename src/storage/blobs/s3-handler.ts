/** The SDK's HTTP handler, with the proxies and CAs that the AWS CLI would use. */
import { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import tls from "node:tls";
import { parsePem } from "../../security/pem.ts";
import { BucketAgents, proxyFor } from "./bucket-agents.ts";
import { NoAnswer, noAnswerOf } from "./request-watch.ts";
import type { S3Place } from "./s3-place.ts";
import { NodeHttpHandler } from "./s3-sdk.ts";

export type HttpRequest = Parameters<NodeHttpHandler["handle"]>[0];
export type HttpResponse = Awaited<ReturnType<NodeHttpHandler["handle"]>>["response"];

/** For a request to STS or SSO, where the SDK would wait a minute. */
const loginMsMax = 15_000;

/** Also for STS and SSO, whose hosts may take another route than the bucket's. */
export function handlerOf(place: S3Place) {
  const agents = new BucketAgents(trustOf(place));
  const handlers = new Map<object, NodeHttpHandler>();
  let isClosed = false;
  return {
    async handle(request: HttpRequest, { abortSignal = AbortSignal.timeout(loginMsMax) } = {}) {
      if (isClosed) throw new NoAnswer("the store was closed");
      const proxy = proxyFor(request, place);
      const agent = agents.agentFor(request, proxy);
      const handler =
        handlers.get(agent) ?? new NodeHttpHandler({ httpAgent: agent, httpsAgent: agent });
      handlers.set(agent, handler);
      const result = await handler.handle(request, { abortSignal }).catch((error: unknown) => {
        const failed = abortSignal.aborted
          ? new NoAnswer(`${request.hostname} did not answer`)
          : noAnswerOf(error, proxy?.hostname ?? request.hostname, "AWS_CA_BUNDLE");
        if (proxy) failed.message += ` (through the proxy ${proxy.host})`;
        throw failed;
      });
      const { statusCode, body } = result.response;
      // The agent hands on a proxy's refusal of the tunnel as if the host had answered.
      if (request.protocol !== "https:" || body.socket.encrypted) return result;
      const refused = new NoAnswer(`the proxy ${proxy?.host} refuses the tunnel (${statusCode})`);
      throw Object.assign(refused, { isMisaddressed: statusCode < 500 });
    },
    closeIdle: (): void => agents.closeIdle(),
    destroy(): void {
      isClosed = true;
      agents.close();
    },
  };
}

/** The bundle's CAs are trusted beside those of Node.js. */
function trustOf({ caBundle, refuse }: S3Place) {
  if (caBundle === undefined) return {};
  const { value: file, source } = caBundle;
  try {
    const blocks = parsePem(readFileSync(file), file).filter(({ label }) =>
      /CERTIFICATE$/.test(label),
    );
    if (blocks.length === 0) throw new Error(`${file} holds no certificate`);
    const own = blocks.map(({ bytes }) => new X509Certificate(bytes).toString());
    return { secureContext: tls.createSecureContext({ ca: [...tls.getCACertificates(), ...own] }) };
  } catch (error) {
    throw refuse(`${source} must name a PEM file of CA certificates: ${(error as Error).message}`);
  }
}
