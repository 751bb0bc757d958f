/** Blobs in a bucket of S3 or a compatible service, through the AWS SDK. */

import { createHash, getFips } from "node:crypto";
import { Readable } from "node:stream";
import type {
  $Command,
  ServiceInputTypes as In,
  ServiceOutputTypes as Out,
} from "@aws-sdk/client-s3";
import type { BlobSettings } from "../../../../ports/blob-settings.ts";
import { StoreFailure } from "../../../../ports/store.ts";
import type { S3Url } from "../../../../storage/store-url.ts";
import {
  type BlobBody,
  type BlobPage,
  type Blobs,
  type Created,
  type Got,
  sizeIfComplete,
  sizeOfBody,
  wholeRange,
} from "./blobs.ts";
import {
  NoResponseError,
  notSent,
  pieceBytes,
  type RequestProgress,
  uploadStallMs,
  withTimeouts,
} from "./request-timeouts.ts";
import { connectS3, type HttpResponse, type S3Connection } from "./s3-client.ts";
import {
  explainError,
  rejectsKey,
  rightRegionOf,
  type S3Response,
  type S3Verb,
} from "./s3-failures.ts";
import { s3Location } from "./s3-location.ts";
import * as sdk from "./s3-sdk.ts";

/** For services that delete one name a request. */
const deletesAtOnce = 16;

/** The region, the clock and the key may each have to be corrected. */
const retriesMax = 3;

interface S3Request<Input extends In, Output extends Out> {
  readonly verb: S3Verb;
  /** Called for each attempt, since a stream can be sent only once. */
  command(progress: RequestProgress): $Command<Input, Output, sdk.S3Client["config"], In, Out>;
  /** The root XML element of a complete response. */
  readonly root?: string;
  /** Errors that the caller handles. */
  readonly expected?: (response: S3Response) => boolean;
  readonly stallMs?: number;
  readonly signal: AbortSignal | undefined;
}

type ParsedResponse<Output> = S3Response & { readonly output?: Output };

const isAbsent = ({ error }: S3Response): boolean => error?.Code === "NoSuchKey";

/** A process may open a store many times. */
const warned = new Set<string>();

/** @throws invalid_store */
export async function openS3Blobs(url: S3Url, settings: BlobSettings): Promise<S3Blobs> {
  const location = await s3Location(url, settings);
  const chosen =
    location.chosenBy && `${location.label} is at ${location.url}, as ${location.chosenBy} says`;
  const message = [location.ignored, chosen].filter(Boolean).join("; ");
  if (message && settings.onEndpoint) settings.onEndpoint(message);
  else if (message && !warned.has(message)) process.emitWarning(message);
  warned.add(message);
  return new S3Blobs(await connectS3(location));
}

export class S3Blobs implements Blobs {
  readonly label: string;
  readonly chosenEndpoint: string | undefined;
  readonly location: S3Connection["location"];
  readonly keys: S3Connection["keys"];
  /** What the service called itself in its last response, such as "MinIO". */
  serverName: string | undefined;
  readonly #s3: S3Connection;
  #hasResponded = false;
  #deletesMany = true;

  constructor(s3: S3Connection) {
    this.#s3 = s3;
    this.location = s3.location;
    this.keys = s3.keys;
    this.label = s3.location.label;
    this.chosenEndpoint = s3.location.chosenBy && s3.location.url?.href;
  }

  async create(name: string, body: BlobBody, signal?: AbortSignal): Promise<Created> {
    const size = sizeOfBody(body);
    try {
      const about = { ...this.#object(name), ...this.location.encryption, ContentLength: size };
      const input = { ...about, ...(await checksumOf(body, signal)), IfNoneMatch: "*" };
      const whole = body instanceof Uint8Array && size <= pieceBytes ? body : undefined;
      const command = (progress: RequestProgress) =>
        new sdk.PutObjectCommand({ ...input, Body: whole ?? progress.upload(body) });
      const stallMs = uploadStallMs(size);
      const { status, headers } = await this.#request({ verb: "create", command, stallMs, signal });
      const at = Date.parse(headers.date ?? "");
      // Another kind of success promises too little, but the object may be there.
      if (status !== 200) return { made: false, why: `the status ${status}` };
      return at > 0 ? { made: true, at } : { made: false, why: "the response has no Date header" };
    } catch (error) {
      if (signal?.aborted) return { made: false, why: "the request was aborted" };
      if (!(error instanceof StoreFailure) || error.kind !== "unavailable") throw error;
      const { message, retryAfterMs } = error;
      return { made: false, why: message.replace(`${this.label}: `, ""), retryAfterMs };
    }
  }

  async get(name: string, range = wholeRange, signal?: AbortSignal): Promise<Got> {
    const Range = `bytes=${range.from}-${range.from + range.length - 1}`;
    const command = () => new sdk.GetObjectCommand({ ...this.#object(name), Range });
    const response = await this.#request({ verb: "get", command, expected: isAbsent, signal });
    const { status, headers, body } = response;
    const at = this.#time(headers.date, "Date header");
    if (status >= 300) return { at, blob: undefined };
    const written = this.#time(headers["last-modified"], "Last-Modified header");
    const size = sizeIfComplete(body, range, headers["content-range"]);
    if (size !== undefined) return { at, blob: { bytes: body, size, written } };
    // A service may ignore the range. Then only its ETag shows that the body is the whole object.
    const tag = Buffer.from(headers.etag?.replaceAll('"', "") ?? "", "hex").toString("base64");
    if (status === 200 && tag === (await checksumOf(body, signal)).ContentMD5) {
      const bytes = body.subarray(range.from, range.from + range.length);
      return { at, blob: { bytes, size: body.length, written } };
    }
    const why = "the response is not the object, or is cut off";
    throw new StoreFailure("unavailable", `${this.label}: ${why}`);
  }

  async list(
    prefix: string,
    next?: string,
    signal?: AbortSignal,
    after?: string,
  ): Promise<BlobPage> {
    const { Bucket, Key: Prefix } = this.#object(prefix);
    const StartAfter = after && !next ? this.#object(after).Key : undefined;
    const command = () =>
      new sdk.ListObjectsV2Command({ Bucket, Prefix, StartAfter, ContinuationToken: next });
    const request = { verb: "list", command, root: "ListBucketResult", stallMs: 10_000 } as const;
    const { headers, output } = await this.#request({ ...request, signal });
    const { Contents = [], IsTruncated, NextContinuationToken: token } = output ?? {};
    if (IsTruncated && !token) throw this.#malformed("a token for the next page");
    // Consoles make an empty object for a folder.
    const blobs = Contents.filter(({ Key }) => !Key?.endsWith("/")).map((entry) => ({
      name: (entry.Key ?? "").slice(this.location.prefix.length),
      written: this.#time(entry.LastModified, "LastModified"),
    }));
    return {
      at: this.#time(headers.date, "Date header"),
      blobs,
      next: IsTruncated ? token : undefined,
    };
  }

  async delete(names: readonly string[], signal?: AbortSignal): Promise<void> {
    signal?.throwIfAborted();
    if (names.length > 1 && this.#deletesMany && (await this.#deleteMany(names, signal))) return;
    const deleteOne = (name: string): Promise<unknown> => {
      const command = () => new sdk.DeleteObjectCommand(this.#object(name));
      return this.#request({ verb: "delete", command, expected: isAbsent, signal });
    };
    for (let at = 0; at < names.length; at += deletesAtOnce) {
      await Promise.all(names.slice(at, at + deletesAtOnce).map(deleteOne));
    }
  }

  /**
   * The ids of the bucket's lifecycle rules that would delete objects in these folders by their
   * age, or move them where they cannot be read. @throws StoreFailure
   */
  async expiringRules(folders: readonly string[], signal?: AbortSignal): Promise<string[]> {
    const rules = (await this.#rules(folders, signal)).filter(
      ({ Expiration, Transitions = [] }) =>
        Expiration?.Days ||
        Expiration?.Date ||
        Transitions.some(({ StorageClass = "" }) => /^(GLACIER|DEEP_ARCHIVE)$/.test(StorageClass)),
    );
    return rules.map(({ ID }) => ID || "(no id)");
  }

  /**
   * What a versioned bucket retains for ever after a delete: old versions, or delete markers.
   * @throws StoreFailure
   */
  async keepsOldVersions(folders: readonly string[], signal?: AbortSignal) {
    const command = () => new sdk.GetBucketVersioningCommand({ Bucket: this.location.bucket });
    const request = { verb: "versioning", command, root: "VersioningConfiguration" } as const;
    const expected = ({ status }: S3Response): boolean => [404, 405, 501].includes(status);
    const { output } = await this.#request({ ...request, expected, signal });
    if (output?.Status !== "Enabled") return undefined;
    const rules = await this.#rules(folders, signal);
    if (!rules.some((rule) => rule.NoncurrentVersionExpiration)) return "versions";
    return rules.some((rule) => rule.Expiration?.ExpiredObjectDeleteMarker) ? undefined : "markers";
  }

  async close(): Promise<void> {
    this.#s3.client.destroy();
  }

  #object(name: string) {
    return { Bucket: this.location.bucket, Key: this.location.prefix + name };
  }

  /** The enabled lifecycle rules that apply to objects in these folders. */
  async #rules(folders: readonly string[], signal: AbortSignal | undefined) {
    const { output } = await this.#request({
      verb: "lifecycle",
      root: "LifecycleConfiguration",
      signal,
      command: () =>
        new sdk.GetBucketLifecycleConfigurationCommand({ Bucket: this.location.bucket }),
      expected: ({ error }) => error?.Code === "NoSuchLifecycleConfiguration",
    });
    const paths = folders.map((folder) => this.location.prefix + folder);
    return (output?.Rules ?? []).filter(({ Status, Filter, Prefix }) => {
      const below = Filter?.And?.Prefix ?? Filter?.Prefix ?? Prefix ?? "";
      // No object of a store has tags.
      if (Status !== "Enabled" || Filter?.Tag || Filter?.And?.Tags?.length) return false;
      return paths.some((path) => path.startsWith(below) || below.startsWith(path));
    });
  }

  /** False if names may be left: deleting them one by one then works, or reports the reason. */
  async #deleteMany(names: readonly string[], signal: AbortSignal | undefined): Promise<boolean> {
    const Delete = {
      Quiet: true,
      Objects: names.map((name) => ({ Key: this.location.prefix + name })),
    };
    const { status, output } = await this.#request({
      verb: "delete",
      root: "DeleteResult",
      stallMs: 60_000,
      signal,
      command: () => new sdk.DeleteObjectsCommand({ Bucket: this.location.bucket, Delete }),
      // A timeout or an expired token is a 400 too, and says nothing about the service.
      expected: (response) =>
        response.status < 300 ||
        ([400, 405, 501].includes(response.status) &&
          explainError(response, "delete", this).kind !== "unavailable"),
    });
    if (status >= 300) this.#deletesMany = false;
    return output !== undefined && !output.Errors?.length;
  }

  /** A success, or an error that the caller expects. @throws StoreFailure, the signal's reason */
  async #request<Input extends In, Output extends Out>(
    request: S3Request<Input, Output>,
  ): Promise<ParsedResponse<Output>> {
    const { keys, location } = this;
    const attempt = async (
      progress: RequestProgress,
    ): Promise<ParsedResponse<Output> & { shouldRetry: boolean }> => {
      const key = await keys.current();
      const { region } = location;
      const response = await this.#send(request, progress);
      const code = response.error?.Code;
      location.region = rightRegionOf(response) ?? location.region;
      const isOtherKey = rejectsKey(code) && (await keys.renew(key));
      // The SDK corrects its clock offset from every response.
      const isSkewed = code === "RequestTimeTooSkewed";
      const isMoved = (rightRegionOf(response) ?? region) !== region;
      return { ...response, shouldRetry: isOtherKey || isSkewed || isMoved };
    };
    try {
      let response = await withTimeouts(request, attempt);
      // Only a refused request is retried here, so the first attempt has written nothing.
      for (let count = 0; response.shouldRetry && count < retriesMax; count += 1) {
        response = await withTimeouts(request, attempt);
      }
      if (response.output !== undefined || request.expected?.(response)) return response;
      const { kind, why, retryAfterMs } = explainError(response, request.verb, this);
      const refusesCredentials = rejectsKey(response.error?.Code);
      throw new StoreFailure(kind, `${this.label}: ${why}`, { retryAfterMs, refusesCredentials });
    } catch (error) {
      if (!(error instanceof NoResponseError)) throw error;
      this.#s3.handler.closeIdle();
      const isPlain = error.message.includes("speak TLS") && !this.chosenEndpoint;
      const fix = isPlain ? "; add ?insecure=1 to the URL for plain HTTP" : "";
      const kind = error.isMisaddressed && !this.#hasResponded ? "failed" : "unavailable";
      throw new StoreFailure(kind, `${this.label} cannot be reached: ${error.message}${fix}`);
    }
  }

  /**
   * Reads the whole response before the SDK does, which would take half a listing for all of it.
   */
  async #send<Input extends In, Output extends Out>(
    request: S3Request<Input, Output>,
    progress: RequestProgress,
  ): Promise<ParsedResponse<Output>> {
    const sent = request.command(progress);
    let response: S3Response | undefined;
    let hasResponded = false;
    sent.middlewareStack.add(
      (next) => async (args) => {
        const result = await next(args);
        hasResponded = true;
        const raw = result.response as HttpResponse;
        const { statusCode: status, headers, body: stream } = raw;
        const { socket } = stream;
        this.#hasResponded = true;
        this.serverName = headers.server;
        // MinIO closes the connection after it has refused a body, and does not say so.
        if (status >= 300 && request.verb === "create") stream.once("end", () => socket.destroy());
        const body = await progress.download(stream);
        response = { status, headers, body };
        if (status < 300 && !isComplete(response, request)) throw new Error("no success");
        raw.body = Readable.from([body]);
        return result;
      },
      { step: "deserialize", priority: "low" },
    );
    try {
      const output = await this.#s3.client.send(sent, { abortSignal: progress.signal });
      return { ...(response as S3Response), output };
    } catch (error) {
      if (response !== undefined) return { ...response, error: error as Error };
      if (error instanceof NoResponseError) throw error;
      // The handler reports every failure of the network as a NoResponseError.
      if (!hasResponded) throw notSent(this.label, error);
      throw new NoResponseError(`no whole response (${(error as Error).message})`);
    }
  }

  #time(text: string | Date | undefined, what: string): number {
    const time = new Date(text ?? "").getTime();
    if (Number.isNaN(time)) throw this.#malformed(`a valid ${what}`);
    return time;
  }

  #malformed(lacking: string): StoreFailure {
    const why = `${this.location.endpoint} responded without ${lacking}; check that it serves S3`;
    return new StoreFailure("failed", `${this.label}: ${why}`);
  }
}

/**
 * S3 may send the status 200 before it knows the outcome, and an error or nothing after it. A
 * gateway may send it without having asked S3, so an empty body alone confirms nothing.
 */
function isComplete(
  { status, headers, body }: S3Response,
  { verb, root }: { verb: S3Verb; root?: string },
) {
  if (verb === "get") return headers["last-modified"] !== undefined;
  const end = body.subarray(Math.max(0, body.lastIndexOf("<")));
  if (root) return new RegExp(`^<(/${root}\\s*|${root}\\b[^>]*/)>\\s*$`).test(end.toString());
  if (body.toString().trim() !== "") return false;
  if (verb !== "create") return status === 204 || "x-amz-request-id" in headers;
  // MinIO's refusal, which is XML, has the ETag of the object that is in the way.
  return "etag" in headers && !/xml/.test(headers["content-type"] ?? "");
}

/** Object Lock demands a checksum, and every service knows MD5. Node.js in FIPS mode does not. */
async function checksumOf(body: BlobBody, signal: AbortSignal | undefined) {
  const sum = createHash(getFips() ? "sha256" : "md5");
  for await (const chunk of body instanceof Uint8Array ? [body] : body.open()) {
    signal?.throwIfAborted();
    sum.update(chunk);
  }
  return { [getFips() ? "ChecksumSHA256" : "ContentMD5"]: sum.digest("base64") };
}
