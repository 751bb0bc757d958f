/** The SDK's client for a bucket, with its credentials and its HTTP handler. */

import { createHash, getFips, X509Certificate } from "node:crypto";
import tls from "node:tls";
import { isDeepStrictEqual } from "node:util";
import { readSmallFile } from "../../../../platform/files/small-file.ts";
import { parsePem } from "../../../../security/pem.ts";
import { BucketAgents, proxyFor } from "./bucket-agents.ts";
import { NoResponseError, noResponseErrorOf } from "./request-timeouts.ts";
import type { S3Location } from "./s3-location.ts";
import * as sdk from "./s3-sdk.ts";
import { NodeHttpHandler } from "./s3-sdk.ts";

export type S3Connection = Awaited<ReturnType<typeof connectS3>>;

export const chainSource = "the AWS credential chain";

/** Without a logger, the SDK writes to the console. */
const logger = { debug() {}, info() {}, warn() {}, error() {} };

const firstLine = (error: unknown) => (error as Error).message.split("\n")[0];

/** The variables of the key, the secret and the session token, in order of precedence. */
const variablesOf = {
  s3: [
    ["LOCKD_S3_ACCESS_KEY_ID", "LOCKD_S3_SECRET_ACCESS_KEY", "LOCKD_S3_SESSION_TOKEN"],
    ["LOCKD_S3_ROOT_USER", "LOCKD_S3_ROOT_PASSWORD"],
  ],
  aws: [["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"]],
} as const;

/** Sends no request to the bucket. @throws invalid_store, also for missing credentials */
export async function connectS3(initial: S3Location) {
  /** `endpoint` is the service's host. The service may correct `region`. */
  const location = { ...initial, region: initial.region ?? "us-east-1", endpoint: "" };
  const { url, isFips, isDualStack, pathStyle, refuse } = location;
  const handler = handlerOf(location);
  const { source, credentials } = credentialsOf(location, {
    handle: (request: HttpRequest) => handler.handle(request),
  });
  const client = new sdk.S3Client({
    credentials,
    logger,
    requestHandler: handler,
    ...(url && { endpoint: url.href }),
    forcePathStyle: pathStyle,
    region: async () => location.region.replaceAll("_", "x"),
    ignoreConfiguredEndpointUrls: true,
    useFipsEndpoint: isFips,
    useDualstackEndpoint: isDualStack,
    // The log does the retries: only it can tell its own first attempt from another writer's.
    maxAttempts: 1,
    retryMode: "standard",
    defaultsMode: "standard",
    expectContinueHeader: false,
    // The default would send streams as aws-chunked, which older services store undecoded.
    requestChecksumCalculation: "WHEN_REQUIRED",
    responseChecksumValidation: "WHEN_REQUIRED",
  });
  adaptRequests(client, location, source === "anonymous");
  const rules = {
    Region: await client.config.region(),
    UseFIPS: isFips,
    UseDualStack: isDualStack,
  };
  try {
    location.endpoint = client.config.endpointProvider({ ...rules, Endpoint: url?.href }).url.host;
  } catch (error) {
    throw refuse(`the AWS settings do not fit together: ${firstLine(error)}`);
  }
  // Refuses a proxy setting that cannot work.
  proxyFor(new URL(`${location.isSecure ? "https" : "http"}://${location.endpoint}`), location);
  await client.config.credentials().catch((error: unknown) => {
    client.destroy();
    const fix = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, or use a role";
    throw refuse(`no AWS credentials (${firstLine(error)}); ${fix}`);
  });
  return { client, location, handler, keys: keysOf(client, source) };
}

function keysOf({ config }: sdk.S3Client, source: string) {
  const read = async (forceRefresh: boolean) => {
    if (source === "anonymous") return undefined;
    return await config.credentials({ forceRefresh }).catch((error: unknown) => {
      throw new NoResponseError(`the AWS credentials could not be renewed: ${firstLine(error)}`);
    });
  };
  return {
    /** For messages: a variable's name, {@link chainSource} or "anonymous". */
    source,
    current: () => read(false),
    /** Reloads the credentials, and returns whether they have changed. */
    renew: async (old: unknown) => !isDeepStrictEqual(await read(true), old),
  };
}

/** For services that differ from AWS. */
function adaptRequests(client: sdk.S3Client, location: S3Location, isAnonymous: boolean): void {
  // The SDK knows neither anonymous requests nor regions with an underscore, which MinIO allows.
  // Its `signer` option cannot wrap the default signer, and S3's rules override `signingRegion`.
  const { signer } = client.config;
  client.config.signer = async (scheme) => ({
    async sign(request, options) {
      const own = location.region?.includes("_") && { signingRegion: location.region };
      return isAnonymous ? request : (await signer(scheme)).sign(request, { ...options, ...own });
    },
  });
  client.middlewareStack.add(
    (next) => (args) => {
      const request = args.request as HttpRequest;
      const { method, hostname, headers, body } = request;
      if (!location.isSecure) request.protocol = "http:";
      // Older services delete many names only with this checksum.
      if (method === "POST" && !getFips()) {
        headers["content-md5"] = createHash("md5").update(body).digest("base64");
      }
      if (method === "PUT" && hostname.endsWith(".aliyuncs.com")) {
        delete headers["if-none-match"];
        headers["x-oss-forbid-overwrite"] = "true";
      }
      return next(args);
    },
    { step: "build" },
  );
}

function credentialsOf({ kind, env, files, refuse }: S3Location, requestHandler: object) {
  for (const names of variablesOf[kind]) {
    const [accessKeyId, secretAccessKey, sessionToken] = names.map((name) => env[name]?.trim());
    if (!accessKeyId && !secretAccessKey) continue;
    if (!accessKeyId || !secretAccessKey) {
      throw refuse(`credentials incomplete: set both ${names[0]} and ${names[1]}`);
    }
    if (/[^ -~]/.test(`${accessKeyId}${sessionToken ?? ""}`)) {
      throw refuse(`${names[0]} or its session token holds a line break or the like`);
    }
    const credentials = { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) };
    return { source: names[0], credentials };
  }
  const none = { source: "anonymous", credentials: { accessKeyId: "", secretAccessKey: "" } };
  if (kind === "s3") return none;
  const chain = sdk.defaultProvider({ ...files, logger, clientConfig: { requestHandler } });
  // The SDK may also renew them as it signs a request. A failure to do so can pass.
  // A Proxy keeps the properties by which the SDK refreshes the chain.
  const credentials = new Proxy(chain, {
    apply: (_chain, _this, [options]) =>
      chain(options).catch((error: unknown) => {
        throw new NoResponseError(firstLine(error));
      }),
  });
  return { source: chainSource, credentials };
}

export type HttpRequest = Parameters<NodeHttpHandler["handle"]>[0];
export type HttpResponse = Awaited<ReturnType<NodeHttpHandler["handle"]>>["response"];

/** For a request to STS or SSO, where the SDK would wait a minute. */
const loginMsMax = 15_000;

/**
 * The SDK's HTTP handler, with the proxies and CAs that the AWS CLI would use. It also serves STS
 * and SSO, whose hosts may take another route than the bucket's.
 */
function handlerOf(location: S3Location) {
  const agents = new BucketAgents(certificateOptionsOf(location));
  const handlers = new Map<object, NodeHttpHandler>();
  let isClosed = false;
  return {
    async handle(request: HttpRequest, { abortSignal = AbortSignal.timeout(loginMsMax) } = {}) {
      if (isClosed) throw new NoResponseError("the store was closed");
      const proxy = proxyFor(request, location);
      const agent = agents.agentFor(request, proxy);
      const handler =
        handlers.get(agent) ?? new NodeHttpHandler({ httpAgent: agent, httpsAgent: agent });
      handlers.set(agent, handler);
      const result = await handler.handle(request, { abortSignal }).catch((error: unknown) => {
        // Node.js has refused to make the request, for example for one of its headers.
        if (error instanceof TypeError) throw error;
        const failed = abortSignal.aborted
          ? new NoResponseError(`${request.hostname} did not respond`)
          : noResponseErrorOf(error, proxy?.hostname ?? request.hostname, "AWS_CA_BUNDLE");
        if (location.kind === "s3" && /^the host [^.]+ is unknown/.test(failed.message)) {
          failed.message += "; s3:// takes HOST/BUCKET, and a bucket of AWS is aws://BUCKET";
        }
        if (proxy) failed.message += ` (through the proxy ${proxy.host})`;
        throw failed;
      });
      const { statusCode, body } = result.response;
      // The agent passes on a proxy's refusal of the tunnel as if it were the host's response.
      if (request.protocol !== "https:" || body.socket?.encrypted) return result;
      const refused = new NoResponseError(
        `the proxy ${proxy?.host} refuses the tunnel (${statusCode})`,
      );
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
function certificateOptionsOf({ caBundle, refuse }: S3Location) {
  if (caBundle === undefined) return {};
  const { value: file, source } = caBundle;
  try {
    const blocks = parsePem(readSmallFile(file), file).filter(({ label }) =>
      /CERTIFICATE$/.test(label),
    );
    if (blocks.length === 0) throw new Error(`${file} holds no certificate`);
    const own = blocks.map(({ bytes }) => new X509Certificate(bytes).toString());
    return { secureContext: tls.createSecureContext({ ca: [...tls.getCACertificates(), ...own] }) };
  } catch (error) {
    throw refuse(`${source} must name a PEM file of CA certificates: ${(error as Error).message}`);
  }
}
