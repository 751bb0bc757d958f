/**
 * Blobs in an Azure container. A container that is missing counts as empty, and the first write
 * makes it. Once it has been seen, its absence is a failure: a log must not go on in a new one.
 */
import type { Agent } from "node:http";
import type { ContainerClient, WebResource } from "@azure/storage-blob";
import { failure } from "../../../../api/errors.ts";
import type { BlobSettings } from "../../../../ports/blob-settings.ts";
import { StoreFailure } from "../../../../ports/store.ts";
import { type AzureUrl, hostnameOf } from "../../../../storage/url-parts.ts";
import { type AzureAccess, azureAccess } from "./azure-access.ts";
import { type AzureVerb, azureFailure, errorResponseOf, whyOf } from "./azure-failures.ts";
import { type AzureSecret, entraId, tokenFile } from "./azure-secret.ts";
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
import { BucketAgents, proxyFor } from "./bucket-agents.ts";
import {
  BodyError,
  NoResponseError,
  noResponseErrorOf,
  notSent,
  pieceBytes,
  type RequestProgress,
  stallMsDefault,
  uploadStallMs,
  withTimeouts,
} from "./request-timeouts.ts";

/**
 * Has all that lockd uses. The SDK's default version is too new for Azurite and for some regions.
 */
const apiVersion = "2023-11-03";

/** Each blob is deleted by a request of its own; this many are in flight at once. */
const deletesAtOnce = 8;

/** The SDK reads a listing whole, so its progress cannot be observed. */
const listStallMs = 10_000;

/** Refusals of a write that say that the name is taken; the last is for a token without `w`. */
const takenCodes = ["BlobAlreadyExists", "ConditionNotMet", "UnauthorizedBlobOverwrite"];

interface Credentials {
  readonly access: AzureAccess;
  readonly secret: AzureSecret;
}

/** Sends no request to the store yet. @throws invalid_store, store_unusable */
export async function openAzureBlobs(url: AzureUrl, settings: BlobSettings): Promise<Blobs> {
  const { access, secret: value } = azureAccess(url, settings);
  let secret: AzureSecret = { value };
  if (access.file !== undefined) secret = await tokenFile(access.file, access);
  if (access.source === "entra_id") secret = await entraId(access);
  const refuse = (why: string): Error => failure("invalid_store", `${access.label}: ${why}`);
  const proxy = proxyFor(new URL(access.endpoint), { env: settings.env ?? process.env, refuse });
  return new AzureBlobs(await import("./azure-sdk.ts"), url, { access, secret }, proxy);
}

class AzureBlobs implements Blobs {
  readonly label: string;
  readonly #container: ContainerClient;
  readonly #agents = new BucketAgents();
  readonly #agent: Agent;
  readonly #hostname: string;
  readonly #prefix: string;
  readonly #credentials: Credentials;
  /** The signals of the requests that may have left this process. */
  readonly #sent = new WeakSet<object>();
  #hasResponded = false;
  #hasSeenContainer = false;

  constructor(
    sdk: typeof import("./azure-sdk.ts"),
    url: AzureUrl,
    credentials: Credentials,
    proxy: URL | undefined,
  ) {
    const { label, account, endpoint, source } = credentials.access;
    this.label = label;
    this.#hostname = hostnameOf(endpoint).replace(/^\[|\]$/g, "");
    this.#prefix = url.prefix;
    this.#credentials = credentials;
    this.#agent = this.#agents.agentFor(new URL(endpoint), proxy);
    const { value } = credentials.secret;
    const pipeline = sdk.newPipeline(
      source === "account_key" ? new sdk.StorageSharedKeyCredential(account, value) : undefined,
      {
        retryOptions: { maxTries: 1 },
        // This proxy is never used. It keeps the SDK from parsing variables, and failing on them.
        proxyOptions: { host: "http://localhost", port: 0 },
        // After a 503 the SDK would add a round trip to each write, and some proxies refuse that.
        expectContinueOptions: { mode: "never" },
      },
    );
    pipeline.factories.push({
      create: (next) => ({
        sendRequest: (request) => {
          const { abortSignal = request } = request;
          this.#sent.add(abortSignal);
          return next.sendRequest(this.#prepared(request)).catch((error: unknown) => {
            // The SDK reports every failure of the network as a RestError.
            if (error instanceof TypeError) this.#sent.delete(abortSignal);
            throw error;
          });
        },
      }),
    });
    try {
      this.#container = new sdk.ContainerClient(`${endpoint}/${url.container}`, pipeline);
    } catch {
      const fix = `an emulator's endpoint ends in the account: ${endpoint}/${account}`;
      throw failure("invalid_store", `${label}: ${fix}`);
    }
  }

  async create(name: string, body: BlobBody, signal?: AbortSignal): Promise<Created> {
    const mayBeMissing = !this.#hasSeenContainer;
    try {
      return await this.#put(name, body, signal).catch(async (error: unknown) => {
        if (!mayBeMissing || errorResponseOf(error)?.code !== "ContainerNotFound") throw error;
        await this.#makeContainer(signal);
        return this.#put(name, body, signal);
      });
    } catch (error) {
      if (signal?.aborted) return { made: false, why: "the request was given up" };
      if (error instanceof StoreFailure || error instanceof BodyError) throw error;
      const isTaken = takenCodes.includes(errorResponseOf(error)?.code ?? "");
      const failed = azureFailure(error, "write", this.#credentials);
      if (!isTaken && failed.kind !== "unavailable") throw failed;
      return { made: false, why: whyOf(error), retryAfterMs: failed.retryAfterMs };
    }
  }

  async get(name: string, range = wholeRange, signal?: AbortSignal): Promise<Got> {
    const blob = this.#container.getBlobClient(this.#prefix + name);
    const read = async (progress: RequestProgress): Promise<Got> => {
      const options = { abortSignal: progress.signal, maxRetryRequests: 0 };
      const result = await blob.download(range.from, range.length, options);
      const { contentRange, readableStreamBody } = result;
      const bytes = await progress.download(readableStreamBody as AsyncIterable<Buffer>);
      const size = sizeIfComplete(bytes, range, contentRange);
      if (size === undefined) throw new NoResponseError("the response is not the blob, or cut off");
      const written = timeOf(result.createdOn, result.lastModified);
      return { at: timeOf(result.date), blob: { bytes, size, written } };
    };
    return this.#request("read", read, (at) => ({ at, blob: undefined }), signal);
  }

  list(prefix: string, next?: string, signal?: AbortSignal, after?: string): Promise<BlobPage> {
    const start = !next && after ? { startFrom: this.#prefix + after } : {};
    const read = async ({ signal: abortSignal }: RequestProgress): Promise<BlobPage> => {
      const options = { prefix: this.#prefix + prefix, ...start, abortSignal };
      const pages = this.#container
        .listBlobsFlat({ ...options, responseFormat: "Xml" })
        .byPage({ maxPageSize: 1000, ...(next === undefined ? {} : { continuationToken: next }) });
      for await (const { date, segment, continuationToken, _response } of pages) {
        // The SDK takes any other text for an empty listing.
        if (!/<\/EnumerationResults>\s*$/.test(_response.bodyAsText)) break;
        // An account with a hierarchical namespace also lists its folders, as empty blobs.
        const blobs = segment.blobItems
          .filter(({ properties }) => properties.contentLength !== 0)
          .map(({ name, properties }) => ({
            name: name.slice(this.#prefix.length),
            written: timeOf(properties.createdOn, properties.lastModified),
          }));
        return { at: timeOf(date), blobs, next: continuationToken || undefined };
      }
      throw new NoResponseError("the response holds no list");
    };
    return this.#request("list", read, (at) => ({ at, blobs: [], next: undefined }), signal);
  }

  async delete(names: readonly string[], signal?: AbortSignal): Promise<void> {
    const remove = (name: string): Promise<unknown> => {
      const blob = this.#container.getBlobClient(this.#prefix + name);
      const request = (progress: RequestProgress) => blob.delete({ abortSignal: progress.signal });
      return this.#request<unknown>("delete", request, () => {}, signal);
    };
    for (let at = 0; at < names.length; at += deletesAtOnce) {
      await Promise.all(names.slice(at, at + deletesAtOnce).map(remove));
    }
  }

  async close(): Promise<void> {
    this.#agents.close();
  }

  /** Runs before the SDK signs a request, and after it has chosen an agent. */
  #prepared(request: WebResource): WebResource {
    const { access, secret } = this.#credentials;
    request.headers.set("x-ms-version", apiVersion);
    request.agent = this.#agent;
    // The SDK would look an IPv6 address up with its brackets.
    request.requestOverrides = { hostname: this.#hostname };
    if (access.source === "entra_id")
      request.headers.set("authorization", `Bearer ${secret.value}`);
    if (access.source !== "sas_token") return request;
    request.url += `${request.url.includes("?") ? "&" : "?"}${secret.value}`;
    return request;
  }

  /**
   * One request. @throws NoResponseError, the signal's reason, or the SDK's error for a response
   */
  async #send<Result>(
    request: (progress: RequestProgress) => Promise<Result>,
    signal: AbortSignal | undefined,
    stallMs = stallMsDefault,
  ): Promise<Result> {
    await this.#credentials.secret.refresh?.(signal);
    const attempt = (progress: RequestProgress): Promise<Result> =>
      request(progress).catch((error: unknown) => {
        throw this.#sent.has(progress.signal) ? error : notSent(this.label, error);
      });
    try {
      const result = await withTimeouts({ stallMs, signal }, attempt);
      this.#hasResponded = true;
      return result;
    } catch (error) {
      signal?.throwIfAborted();
      const { response, code, message } = error as NodeJS.ErrnoException & { response?: unknown };
      this.#hasResponded ||= response !== undefined;
      const isLocal = error instanceof StoreFailure || error instanceof BodyError;
      if (response !== undefined || isLocal) throw error;
      this.#agents.closeIdle();
      const noResponse = noResponseErrorOf(
        { code, message },
        this.#hostname,
        "NODE_EXTRA_CA_CERTS",
      );
      noResponse.isMisaddressed &&= !this.#hasResponded;
      throw noResponse;
    }
  }

  async #put(name: string, body: BlobBody, signal: AbortSignal | undefined): Promise<Created> {
    const blob = this.#container.getBlockBlobClient(this.#prefix + name);
    const size = sizeOfBody(body);
    const upload = (progress: RequestProgress) => {
      const isSmall = body instanceof Uint8Array && size <= pieceBytes;
      const options = { abortSignal: progress.signal, conditions: { ifNoneMatch: "*" } };
      return blob.upload(isSmall ? body : () => progress.upload(body), size, options);
    };
    const { date } = await this.#send(upload, signal, uploadStallMs(size));
    this.#hasSeenContainer = true;
    return { made: true, at: timeOf(date) };
  }

  async #makeContainer(signal: AbortSignal | undefined): Promise<void> {
    try {
      const make = (progress: RequestProgress) =>
        this.#container.createIfNotExists({ abortSignal: progress.signal });
      await this.#send(make, signal);
    } catch (error) {
      if (errorResponseOf(error)?.status !== 403) throw error;
      const { endpoint, origin } = this.#credentials.access;
      throw new StoreFailure(
        "read_only",
        `the container of ${this.label} does not exist at ${endpoint}, and ${origin} gives no ` +
          "right to make it; create the container first",
      );
    }
  }

  /**
   * Only Azure's error code proves that a blob is absent: a bare 404 may come from a proxy or a
   * wrong endpoint.
   */
  async #request<Result>(
    verb: AzureVerb,
    request: (progress: RequestProgress) => Promise<Result>,
    absent: (at: number) => Result,
    signal: AbortSignal | undefined,
  ): Promise<Result> {
    const mayBeMissing = !this.#hasSeenContainer;
    try {
      const result = await this.#send(request, signal, verb === "list" ? listStallMs : undefined);
      this.#hasSeenContainer = true;
      return result;
    } catch (error) {
      signal?.throwIfAborted();
      if (error instanceof StoreFailure) throw error;
      const { code, at = Number.NaN } = errorResponseOf(error) ?? {};
      if (code === "BlobNotFound") this.#hasSeenContainer = true;
      const isAbsent = code === "BlobNotFound" || (code === "ContainerNotFound" && mayBeMissing);
      if (isAbsent && !Number.isNaN(at)) return absent(at);
      throw azureFailure(error, verb, this.#credentials);
    }
  }
}

/** The first valid time. For a header that is missing, the SDK returns an invalid date. */
function timeOf(...dates: readonly (Date | undefined)[]): number {
  const ms = dates.map((date) => date?.getTime()).find(Number.isFinite);
  if (ms === undefined) throw new NoResponseError("the response tells no time");
  return ms;
}
