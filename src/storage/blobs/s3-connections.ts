/** The SDK's HTTP handler, with the proxies and CAs that the AWS CLI would use. */
import { X509Certificate } from "node:crypto";
import { setMaxListeners } from "node:events";
import { readFileSync } from "node:fs";
import { BlockList, isIPv4 } from "node:net";
import tls from "node:tls";
import { parsePem } from "../../security/pem.ts";
import { NoAnswer, noAnswerOf } from "./request-watch.ts";
import type { S3Place } from "./s3-place.ts";
import { HttpProxyAgent, HttpsProxyAgent, NodeHttpHandler } from "./s3-sdk.ts";

export type HttpRequest = Parameters<NodeHttpHandler["handle"]>[0];
export type HttpResponse = Awaited<ReturnType<NodeHttpHandler["handle"]>>["response"];

/** For a request to STS or SSO, where the SDK would wait a minute. */
const loginMsMax = 15_000;

/** Also for STS and SSO, whose hosts may take another route than the bucket's. */
export function handlerOf(place: S3Place) {
  const closing = new AbortController();
  setMaxListeners(0, closing.signal);
  // Address translation forgets idle connections without telling either end.
  const kept = { keepAlive: true, timeout: 30_000, maxSockets: Infinity };
  const options = { ...kept, ...trustOf(place), signal: closing.signal };
  const handlers = new Map<string | undefined, NodeHttpHandler>();
  const through = (proxy: URL) => {
    const httpsAgent = new HttpsProxyAgent(proxy, options);
    // The constructor's options reach only the proxy, and the SDK has none for a single request.
    // Without `secureEndpoint`, the agent files a kept tunnel under a name that it never looks up.
    Object.assign(httpsAgent.options, options, { secureEndpoint: true });
    return { httpAgent: new HttpProxyAgent(proxy, options), httpsAgent };
  };
  return {
    async handle(request: HttpRequest, { abortSignal = AbortSignal.timeout(loginMsMax) } = {}) {
      closing.signal.throwIfAborted();
      const proxy = proxyFor(request, place);
      const handler =
        handlers.get(proxy?.href) ??
        new NodeHttpHandler(proxy ? through(proxy) : { httpAgent: options, httpsAgent: options });
      handlers.set(proxy?.href, handler);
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
    /** After one connection has failed, the other kept ones would fail one after the other. */
    forgetConnections: (): void => handlers.clear(),
    destroy: (): void => closing.abort(),
  };
}

/** As the AWS CLI chooses it; but to a proxy on another machine, loopback is another place. */
export function proxyFor(
  { protocol, hostname, port }: { protocol: string; hostname: string; port?: string | number },
  { env, refuse }: S3Place,
): URL | undefined {
  const read = (name: string): string => (env[name.toLowerCase()] ?? env[name] ?? "").trim();
  const variable = protocol === "https:" ? "HTTPS_PROXY" : "HTTP_PROXY";
  const text = read(variable);
  const names = [hostname, `${hostname}:${port}`, hostname.replace(/^\[|\]$/g, "")];
  const covers = (entry: string): boolean => {
    const [, address = "", bits] = /^(.*)\/(3[0-2]|[12]?\d)$/.exec(entry) ?? [];
    const subnet = new BlockList();
    if (isIPv4(address)) subnet.addSubnet(address, Number(bits));
    const suffix = entry.toLowerCase().replace(/^\*?\.?/, ".");
    return (
      entry === "*" || subnet.check(hostname) || names.some((one) => `.${one}`.endsWith(suffix))
    );
  };
  if (text === "" || (read("NO_PROXY").match(/[^\s,]+/g) ?? []).some(covers)) return undefined;
  const proxy = URL.parse(text.includes("://") ? text : `http://${text}`);
  const loopback = /^(localhost|127\.[\d.]+|\[::1\])$/;
  if (loopback.test(hostname) && !loopback.test(proxy?.hostname ?? "")) return undefined;
  if (proxy && /^https?:$/.test(proxy.protocol)) return proxy;
  throw refuse(`${variable} must be a URL like http://host:port; or add ${hostname} to NO_PROXY`);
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
