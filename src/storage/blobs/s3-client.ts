/** The SDK's client for a bucket, and its credentials. */
import { createHash, getFips } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import { proxyFor } from "./bucket-agents.ts";
import { NoAnswer } from "./request-watch.ts";
import { type HttpRequest, handlerOf } from "./s3-handler.ts";
import type { S3Place } from "./s3-place.ts";
import * as sdk from "./s3-sdk.ts";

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
export async function connectS3(given: S3Place) {
  /** `endpoint` is the service's host. The service may correct `region`. */
  const place = { ...given, region: given.region ?? "us-east-1", endpoint: "" };
  const { url, isFips, isDualStack, pathStyle, refuse } = place;
  const handler = handlerOf(place);
  const { source, credentials } = credentialsOf(place, {
    handle: (request: HttpRequest) => handler.handle(request),
  });
  const client = new sdk.S3Client({
    credentials,
    logger,
    requestHandler: handler,
    ...(url && { endpoint: url.href }),
    forcePathStyle: pathStyle,
    region: async () => place.region.replaceAll("_", "x"),
    ignoreConfiguredEndpointUrls: true,
    useFipsEndpoint: isFips,
    useDualstackEndpoint: isDualStack,
    // The log repeats requests. It alone can tell its own first attempt from another writer's.
    maxAttempts: 1,
    retryMode: "standard",
    defaultsMode: "standard",
    expectContinueHeader: false,
    // The default would send streams as aws-chunked, which older services store undecoded.
    requestChecksumCalculation: "WHEN_REQUIRED",
    responseChecksumValidation: "WHEN_REQUIRED",
  });
  adaptRequests(client, place, source === "anonymous");
  const rules = {
    Region: await client.config.region(),
    UseFIPS: isFips,
    UseDualStack: isDualStack,
  };
  try {
    place.endpoint = client.config.endpointProvider({ ...rules, Endpoint: url?.href }).url.host;
  } catch (error) {
    throw refuse(`the AWS settings do not fit together: ${firstLine(error)}`);
  }
  // Refuses a proxy setting that cannot work.
  proxyFor(new URL(`${place.isSecure ? "https" : "http"}://${place.endpoint}`), place);
  await client.config.credentials().catch((error: unknown) => {
    client.destroy();
    const fix = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, or use a role";
    throw refuse(`no AWS credentials (${firstLine(error)}); ${fix}`);
  });
  return { client, place, handler, keys: keysOf(client, source) };
}

function keysOf({ config }: sdk.S3Client, source: string) {
  const read = async (forceRefresh: boolean) => {
    if (source === "anonymous") return undefined;
    return await config.credentials({ forceRefresh }).catch((error: unknown) => {
      throw new NoAnswer(`the AWS credentials could not be renewed: ${firstLine(error)}`);
    });
  };
  return {
    /** For messages: a variable's name, {@link chainSource} or "anonymous". */
    source,
    current: (_signal?: AbortSignal) => read(false),
    /** Asks the source again, and tells whether it has another key now. */
    renew: async (old: unknown) => !isDeepStrictEqual(await read(true), old),
  };
}

/** For services that differ from AWS. */
function adaptRequests(client: sdk.S3Client, place: S3Place, isAnonymous: boolean): void {
  // The SDK knows neither anonymous requests nor regions with an underscore, which MinIO allows.
  // Its `signer` option cannot wrap the default signer, and S3's rules override `signingRegion`.
  const { signer } = client.config;
  client.config.signer = async (scheme) => ({
    async sign(request, options) {
      const own = place.region?.includes("_") && { signingRegion: place.region };
      return isAnonymous ? request : (await signer(scheme)).sign(request, { ...options, ...own });
    },
  });
  client.middlewareStack.add(
    (next) => (args) => {
      const request = args.request as HttpRequest;
      const { method, hostname, headers, body } = request;
      if (!place.isSecure) request.protocol = "http:";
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

function credentialsOf({ kind, env, files, refuse }: S3Place, requestHandler: object) {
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
  const credentials = sdk.defaultProvider({ ...files, logger, clientConfig: { requestHandler } });
  return { source: chainSource, credentials };
}
