/** Blobs in a bucket of S3 or a compatible service, through the AWS SDK. */

import { createHash, getFips } from "node:crypto";
import { Readable } from "node:stream";
import type {
  $Command,
  ServiceInputTypes as In,
  ServiceOutputTypes as Out,
} from "@aws-sdk/client-s3";
import { StoreFailure } from "../../engine/ports/store.ts";
import type { S3Url } from "../store-url.ts";
import type { BlobSettings } from "./blob-settings.ts";
import {
  type BlobBody,
  type BlobPage,
  type Blobs,
  type ByteRange,
  type Created,
  type Got,
  sizeOfBody,
} from "./blobs.ts";
import { NoAnswer, pieceBytes, uploadStallMs, type Watch, watched } from "./request-timeouts.ts";
import { connectS3, type HttpResponse, type S3Connection } from "./s3-client.ts";
import { refusalOf, rejectsKey, rightRegionOf, type S3Answer, type Verb } from "./s3-failures.ts";
import { s3Place } from "./s3-location.ts";
import * as sdk from "./s3-sdk.ts";

/** For services that delete one name a request. */
const deletesAtOnce = 16;

/** The region, the clock and the key may each have to be corrected. */
const repeatsMax = 3;

interface S3Request<Input extends In, Output extends Out> {
  readonly verb: Verb;
  /** Called for each attempt, since a stream can be sent only once. */
  command(watch: Watch): $Command<Input, Output, sdk.S3Client["config"], In, Out>;
  /** The XML element that a whole answer consists of. */
  readonly root?: string;
  /** Errors that the caller handles. */
  readonly expected?: (answer: S3Answer) => boolean;
  readonly stallMs?: number;
  readonly signal: AbortSignal | undefined;
}

type Answer<Output> = S3Answer & { readonly output?: Output };

const isAbsent = ({ error }: S3Answer): boolean => error?.Code === "NoSuchKey";

/** A process may open a store many times. */
const warned = new Set<string>();

/** @throws invalid_store */
export async function openS3Blobs(url: S3Url, settings: BlobSettings): Promise<S3Blobs> {
  const place = await s3Place(url, settings);
  const chosen = place.chosenBy && `${place.label} is at ${place.url}, as ${place.chosenBy} says`;
  const message = [place.ignored, chosen].filter(Boolean).join("; ");
  if (message && settings.onEndpoint) settings.onEndpoint(message);
  else if (message && !warned.has(message)) process.emitWarning(message);
  warned.add(message);
  return new S3Blobs(await connectS3(place));
}

export class S3Blobs implements Blobs {
  readonly label: string;
  readonly chosenEndpoint: string | undefined;
  readonly place: S3Connection["place"];
  readonly keys: S3Connection["keys"];
  /** What the service called itself in its last answer, such as "MinIO". */
  serverName: string | undefined;
  readonly #s3: S3Connection;
  #hasAnswered = false;
  #deletesMany = true;

  constructor(s3: S3Connection) {
    this.#s3 = s3;
    this.place = s3.place;
    this.keys = s3.keys;
    this.label = s3.place.label;
    this.chosenEndpoint = s3.place.chosenBy && s3.place.url?.href;
  }

  async create(name: string, body: BlobBody, signal?: AbortSignal): Promise<Created> {
    const size = sizeOfBody(body);
    try {
      const about = { ...this.#object(name), ...this.place.encryption, ContentLength: size };
      const input = { ...about, ...(await checksumOf(body, signal)), IfNoneMatch: "*" };
      const whole = body instanceof Uint8Array && size <= pieceBytes ? body : undefined;
      const command = (watch: Watch) =>
        new sdk.PutObjectCommand({ ...input, Body: whole ?? watch.upload(body) });
      const stallMs = uploadStallMs(size);
      const { status, headers } = await this.#ask({ verb: "create", command, stallMs, signal });
      const at = Date.parse(headers.date ?? "");
      // Another kind of success promises too little, but the object may be there.
      if (status !== 200) return { made: false, why: `the status ${status}` };
      return at > 0 ? { made: true, at } : { made: false, why: "the answer has no Date header" };
    } catch (error) {
      if (signal?.aborted) return { made: false, why: "the request was aborted" };
      if (!(error instanceof StoreFailure) || error.kind !== "unavailable") throw error;
      const { message, retryAfterMs } = error;
      return { made: false, why: message.replace(`${this.label}: `, ""), retryAfterMs };
    }
  }

  async get(name: string, range?: ByteRange, signal?: AbortSignal): Promise<Got> {
    const Range = range && `bytes=${range.from}-${range.from + range.length - 1}`;
    const command = () => new sdk.GetObjectCommand({ ...this.#object(name), Range });
    const answer = await this.#ask({ verb: "get", command, expected: isAbsent, signal });
    const { status, headers, body } = answer;
    const at = this.#time(headers.date, "Date header");
    if (status >= 300) return { at, blob: undefined };
    const written = this.#time(headers["last-modified"], "Last-Modified header");
    if (status !== 206) {
      // A service may ignore the range.
      const bytes = range ? body.subarray(range.from, range.from + range.length) : body;
      return { at, blob: { bytes, size: body.length, written } };
    }
    const [, from, to, size] =
      /^bytes (\d+)-(\d+)\/(\d+)$/.exec(headers["content-range"] ?? "") ?? [];
    if (Number(from) !== range?.from) throw this.#malformed("the range that was asked for");
    if (body.length === Number(to) + 1 - range.from) {
      return { at, blob: { bytes: body, size: Number(size), written } };
    }
    throw new StoreFailure("unavailable", `${this.label}: the answer was cut off`);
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
    const { headers, output } = await this.#ask({ ...request, signal });
    const { Contents = [], IsTruncated, NextContinuationToken: token } = output ?? {};
    if (IsTruncated && !token) throw this.#malformed("a token for the next page");
    // Consoles make an empty object for a folder.
    const blobs = Contents.filter(({ Key }) => !Key?.endsWith("/")).map((entry) => ({
      name: (entry.Key ?? "").slice(this.place.prefix.length),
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
      return this.#ask({ verb: "delete", command, expected: isAbsent, signal });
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

  /** What deleting leaves for ever: old versions, or delete markers. @throws StoreFailure */
  async keepsOldVersions(folders: readonly string[], signal?: AbortSignal) {
    const command = () => new sdk.GetBucketVersioningCommand({ Bucket: this.place.bucket });
    const request = { verb: "versioning", command, root: "VersioningConfiguration" } as const;
    const expected = ({ status }: S3Answer): boolean => [404, 405, 501].includes(status);
    const { output } = await this.#ask({ ...request, expected, signal });
    if (output?.Status !== "Enabled") return undefined;
    const rules = await this.#rules(folders, signal);
    if (!rules.some((rule) => rule.NoncurrentVersionExpiration)) return "versions";
    return rules.some((rule) => rule.Expiration?.ExpiredObjectDeleteMarker) ? undefined : "markers";
  }

  async close(): Promise<void> {
    this.#s3.client.destroy();
  }

  #object(name: string) {
    return { Bucket: this.place.bucket, Key: this.place.prefix + name };
  }

  /** The enabled lifecycle rules that apply to objects in these folders. */
  async #rules(folders: readonly string[], signal: AbortSignal | undefined) {
    const { output } = await this.#ask({
      ...{ verb: "lifecycle", root: "LifecycleConfiguration", signal },
      command: () => new sdk.GetBucketLifecycleConfigurationCommand({ Bucket: this.place.bucket }),
      expected: ({ error }) => error?.Code === "NoSuchLifecycleConfiguration",
    });
    const paths = folders.map((folder) => this.place.prefix + folder);
    return (output?.Rules ?? []).filter(({ Status, Filter, Prefix }) => {
      const below = Filter?.And?.Prefix ?? Filter?.Prefix ?? Prefix ?? "";
      // No object of a store has tags.
      if (Status !== "Enabled" || Filter?.Tag || Filter?.And?.Tags?.length) return false;
      return paths.some((path) => path.startsWith(below) || below.startsWith(path));
    });
  }

  /** False if names may be left: deleting them one by one then works, or tells the reason. */
  async #deleteMany(names: readonly string[], signal: AbortSignal | undefined): Promise<boolean> {
    const Delete = {
      Quiet: true,
      Objects: names.map((name) => ({ Key: this.place.prefix + name })),
    };
    const { status, output } = await this.#ask({
      ...{ verb: "delete", root: "DeleteResult", stallMs: 60_000, signal },
      command: () => new sdk.DeleteObjectsCommand({ Bucket: this.place.bucket, Delete }),
      // A timeout or an expired token is a 400 too, and says nothing about the service.
      expected: (answer) =>
        answer.status < 300 ||
        ([400, 405, 501].includes(answer.status) &&
          refusalOf(answer, "delete", this).kind !== "unavailable"),
    });
    if (status >= 300) this.#deletesMany = false;
    return output !== undefined && !output.Errors?.length;
  }

  /** A success, or an error that the caller expects. @throws StoreFailure, the signal's reason */
  async #ask<Input extends In, Output extends Out>(
    request: S3Request<Input, Output>,
  ): Promise<Answer<Output>> {
    const { keys, place } = this;
    const attempt = async (watch: Watch): Promise<Answer<Output> & { mayRepeat: boolean }> => {
      const [key, { region }] = [await keys.current(), place];
      const answer = await this.#send(request, watch);
      const code = answer.error?.Code;
      place.region = rightRegionOf(answer) ?? place.region;
      const isOtherKey = rejectsKey(code) && (await keys.renew(key));
      // The SDK sets its clock by every answer.
      const isSkewed = code === "RequestTimeTooSkewed";
      const isMoved = (rightRegionOf(answer) ?? region) !== region;
      return { ...answer, mayRepeat: isOtherKey || isSkewed || isMoved };
    };
    try {
      let answer = await watched(request, attempt);
      // Only a refusal is repeated here, so the first attempt has written nothing.
      for (let count = 0; answer.mayRepeat && count < repeatsMax; count += 1) {
        answer = await watched(request, attempt);
      }
      if (answer.output !== undefined || request.expected?.(answer)) return answer;
      const { kind, why, retryAfterMs } = refusalOf(answer, request.verb, this);
      throw new StoreFailure(kind, `${this.label}: ${why}`, { retryAfterMs });
    } catch (error) {
      if (!(error instanceof NoAnswer)) throw error;
      this.#s3.handler.closeIdle();
      const isPlain = error.message.includes("speak TLS") && !this.chosenEndpoint;
      const fix = isPlain ? "; add ?insecure=1 to the URL for plain HTTP" : "";
      const kind = error.isMisaddressed && !this.#hasAnswered ? "failed" : "unavailable";
      throw new StoreFailure(kind, `${this.label} cannot be reached: ${error.message}${fix}`);
    }
  }

  /** Reads the whole answer before the SDK does, which would take half a listing for all of it. */
  async #send<Input extends In, Output extends Out>(
    request: S3Request<Input, Output>,
    watch: Watch,
  ): Promise<Answer<Output>> {
    const sent = request.command(watch);
    let answer: S3Answer | undefined;
    sent.middlewareStack.add(
      (next) => async (args) => {
        const result = await next(args);
        const response = result.response as HttpResponse;
        const { statusCode: status, headers, body: stream } = response;
        const { socket } = stream;
        this.#hasAnswered = true;
        this.serverName = headers.server;
        // MinIO closes the connection after it has refused a body, and does not say so.
        if (status >= 300 && request.verb === "create") stream.once("end", () => socket.destroy());
        const body = await watch.download(stream);
        answer = { status, headers, body };
        if (status < 300 && !isWhole(answer, request)) throw new Error("no success");
        response.body = Readable.from([body]);
        return result;
      },
      { step: "deserialize", priority: "low" },
    );
    try {
      const output = await this.#s3.client.send(sent, { abortSignal: watch.signal });
      return { ...(answer as S3Answer), output };
    } catch (error) {
      if (answer !== undefined) return { ...answer, error: error as Error };
      if (error instanceof NoAnswer) throw error;
      throw new NoAnswer(`no whole answer (${(error as Error).message})`);
    }
  }

  #time(text: string | Date | undefined, what: string): number {
    const time = new Date(text ?? "").getTime();
    if (Number.isNaN(time)) throw this.#malformed(`a valid ${what}`);
    return time;
  }

  #malformed(lacking: string): StoreFailure {
    const why = `${this.place.endpoint} answered without ${lacking}; check that it serves S3`;
    return new StoreFailure("failed", `${this.label}: ${why}`);
  }
}

/** S3 may send the status 200 before it knows the outcome, and an error or nothing after it. */
function isWhole({ headers, body }: S3Answer, { verb, root }: { verb: Verb; root?: string }) {
  const end = body.subarray(Math.max(0, body.lastIndexOf("<")));
  if (root) return new RegExp(`^<(/${root}\\s*|${root}\\b[^>]*/)>\\s*$`).test(end.toString());
  if (verb !== "get") return body.toString().trim() === "";
  // A user's file may look like an error, but is stored with another type.
  const isError = /xml/.test(headers["content-type"] ?? "") && end.includes("</Error>");
  return headers["last-modified"] !== undefined && !isError;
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
