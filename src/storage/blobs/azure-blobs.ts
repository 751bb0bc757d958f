/**
 * Blobs in an Azure container. A container that is missing counts as empty, and the first write
 * makes it. Once it has been seen, its absence is a failure: a log must not go on in a new one.
 */
import http from "node:http";
import https from "node:https";
import { Readable } from "node:stream";
import type { ContainerClient, RequestPolicyFactory } from "@azure/storage-blob";
import { failure } from "../../api/errors.ts";
import { StoreFailure } from "../../engine/ports/store.ts";
import type { AzureUrl } from "../store-url.ts";
import { azureAccess } from "./azure-access.ts";
import { type AzureVerb, azureFailure, refusalOf, whyOf } from "./azure-failures.ts";
import type { BlobSettings } from "./blob-settings.ts";
import {
  type BlobBody,
  type BlobPage,
  type Blobs,
  type ByteRange,
  type Created,
  type Got,
  type LargeBody,
  sizeOfBody,
} from "./blobs.ts";

/** Each blob is deleted by a request of its own; so many are on their way. */
const deletesAtOnce = 8;

/** Azure's load balancers drop a connection in silence after four idle minutes. */
const idleMsMax = 60_000;

/** Refusals of a write that say that the name is taken; the last is for a token without `w`. */
const takenCodes = ["BlobAlreadyExists", "ConditionNotMet", "UnauthorizedBlobOverwrite"];

const answerMsMax = 5_000;
const transferMsMax = 10 * 60_000;
const bytesPerMsMin = 128;

type Credentials = ReturnType<typeof azureAccess>;

/** Sends no request yet. @throws invalid_store */
export async function openAzureBlobs(url: AzureUrl, settings: BlobSettings): Promise<Blobs> {
  const credentials = azureAccess(url, settings);
  const { access, secret } = credentials;
  const sdk = await import("@azure/storage-blob");
  const { Agent } = access.endpoint.startsWith("https:") ? https : http;
  // An agent's idle sockets do not keep the process alive.
  const agent = new Agent({ keepAlive: true, timeout: idleMsMax });
  const isSas = access.source === "sas_token";
  const pipeline = sdk.newPipeline(
    isSas ? undefined : new sdk.StorageSharedKeyCredential(access.account, secret),
    { retryOptions: { maxTries: 1 } },
  );
  pipeline.factories.push(through(agent));
  const address = `${access.endpoint}/${url.container}${isSas ? `?${secret}` : ""}`;
  try {
    const container = new sdk.ContainerClient(address, pipeline);
    return new AzureBlobs({ container, agent, prefix: url.prefix }, credentials);
  } catch {
    const fix = `an emulator's endpoint ends in the account: ${access.endpoint}/${access.account}`;
    throw failure("invalid_store", `${access.label}: ${fix}`);
  }
}

/** The SDK's own agent is shared by the process and cannot be closed. A proxy's agent stays. */
function through(agent: http.Agent): RequestPolicyFactory {
  return {
    create: (next) => ({
      sendRequest(request) {
        request.agent ??= agent;
        return next.sendRequest(request);
      },
    }),
  };
}

interface Connection {
  readonly container: ContainerClient;
  readonly agent: http.Agent;
  readonly prefix: string;
}

class AzureBlobs implements Blobs {
  readonly label: string;
  readonly #container: ContainerClient;
  readonly #agent: http.Agent;
  readonly #prefix: string;
  readonly #credentials: Credentials;
  #hasSeenContainer = false;

  constructor({ container, agent, prefix }: Connection, credentials: Credentials) {
    this.label = credentials.access.label;
    this.#container = container;
    this.#agent = agent;
    this.#prefix = prefix;
    this.#credentials = credentials;
  }

  async create(name: string, body: BlobBody, signal?: AbortSignal): Promise<Created> {
    const mayBeMissing = !this.#hasSeenContainer;
    try {
      return await this.#put(name, body, signal).catch(async (error: unknown) => {
        if (!mayBeMissing || refusalOf(error)?.code !== "ContainerNotFound") throw error;
        await this.#makeContainer(signal);
        return this.#put(name, body, signal);
      });
    } catch (error) {
      if (signal?.aborted) return { made: false, why: "the request was given up" };
      if (error instanceof StoreFailure && error.kind === "read_only") throw error;
      const isTaken = takenCodes.includes(refusalOf(error)?.code ?? "");
      const failed = azureFailure(error, "write", this.#credentials);
      if (isTaken || failed.kind === "unavailable") return { made: false, why: whyOf(error) };
      throw failed;
    }
  }

  async get(name: string, range?: ByteRange, signal?: AbortSignal): Promise<Got> {
    const blob = this.#container.getBlobClient(this.#prefix + name);
    const read = async (abortSignal: AbortSignal, allow: (bytes: number) => void): Promise<Got> => {
      const options = { abortSignal, maxRetryRequests: 0 };
      const answer = await blob.download(range?.from, range?.length, options);
      const { contentLength = 0, contentRange, readableStreamBody } = answer;
      allow(contentLength);
      const chunks: Buffer[] = [];
      for await (const chunk of readableStreamBody ?? []) chunks.push(chunk as Buffer);
      const bytes = Buffer.concat(chunks);
      if (bytes.length !== contentLength) throw broken("the answer was cut short");
      const size = range === undefined ? bytes.length : Number(contentRange?.split("/")[1]);
      if (Number.isNaN(size)) throw broken("the answer ignores the range");
      const written = timeOf(answer.createdOn ?? answer.lastModified);
      return { at: timeOf(answer.date), blob: { bytes, size, written } };
    };
    return this.#ask("read", read, (at) => ({ at, blob: undefined }), signal);
  }

  list(prefix: string, next?: string, signal?: AbortSignal): Promise<BlobPage> {
    const read = async (abortSignal: AbortSignal): Promise<BlobPage> => {
      const pages = this.#container
        .listBlobsFlat({ prefix: this.#prefix + prefix, abortSignal })
        .byPage({ maxPageSize: 1000, ...(next === undefined ? {} : { continuationToken: next }) });
      for await (const { date, segment, continuationToken } of pages) {
        // An account with a hierarchical namespace also lists its folders, as empty blobs.
        const blobs = segment.blobItems
          .filter(({ properties }) => properties.contentLength !== 0)
          .map(({ name, properties }) => ({
            name: name.slice(this.#prefix.length),
            written: timeOf(properties.createdOn ?? properties.lastModified),
          }));
        return { at: timeOf(date), blobs, next: continuationToken || undefined };
      }
      throw broken("the answer holds no list");
    };
    return this.#ask("list", read, (at) => ({ at, blobs: [], next: undefined }), signal);
  }

  async delete(names: readonly string[], signal?: AbortSignal): Promise<void> {
    const remove = (name: string): Promise<unknown> => {
      const blob = this.#container.getBlobClient(this.#prefix + name);
      return this.#ask<unknown>(
        "delete",
        (abortSignal) => blob.delete({ abortSignal }),
        Number,
        signal,
      );
    };
    for (let at = 0; at < names.length; at += deletesAtOnce) {
      await Promise.all(names.slice(at, at + deletesAtOnce).map(remove));
    }
  }

  async close(): Promise<void> {
    this.#agent.destroy();
  }

  #put(name: string, body: BlobBody, signal: AbortSignal | undefined): Promise<Created> {
    const blob = this.#container.getBlockBlobClient(this.#prefix + name);
    const size = sizeOfBody(body);
    const content =
      body instanceof Uint8Array
        ? Buffer.from(body.buffer, body.byteOffset, size)
        : () => Readable.from(whole(body), { objectMode: false });
    return limited(async (abortSignal, allow) => {
      allow(size);
      const options = { abortSignal, conditions: { ifNoneMatch: "*" } };
      const { date } = await blob.upload(content, size, options);
      this.#hasSeenContainer = true;
      return { made: true, at: timeOf(date) };
    }, signal);
  }

  async #makeContainer(signal: AbortSignal | undefined): Promise<void> {
    try {
      await limited((abortSignal) => this.#container.createIfNotExists({ abortSignal }), signal);
    } catch (error) {
      if (refusalOf(error)?.status !== 403) throw error;
      const { endpoint, origin } = this.#credentials.access;
      throw new StoreFailure(
        "read_only",
        `the container of ${this.label} does not exist at ${endpoint}, and ${origin} gives no ` +
          "right to make it; create the container first",
      );
    }
  }

  /** Only Azure's own word counts as absence: a bare 404 may come from anything on the way. */
  async #ask<Answer>(
    verb: AzureVerb,
    request: Limited<Answer>,
    absent: (at: number) => Answer,
    signal: AbortSignal | undefined,
  ): Promise<Answer> {
    const mayBeMissing = !this.#hasSeenContainer;
    try {
      const answer = await limited(request, signal);
      this.#hasSeenContainer = true;
      return answer;
    } catch (error) {
      signal?.throwIfAborted();
      const { code, at = Number.NaN } = refusalOf(error) ?? {};
      if (code === "BlobNotFound") this.#hasSeenContainer = true;
      const isAbsent = code === "BlobNotFound" || (code === "ContainerNotFound" && mayBeMissing);
      if (isAbsent && !Number.isNaN(at)) return absent(at);
      throw azureFailure(error, verb, this.#credentials);
    }
  }
}

type Limited<Answer> = (signal: AbortSignal, allow: (bytes: number) => void) => Promise<Answer>;

/** Ends a request at its time limit or with the signal. `allow` grants time for a body. */
async function limited<Answer>(request: Limited<Answer>, outer?: AbortSignal): Promise<Answer> {
  outer?.throwIfAborted();
  const stop = new AbortController();
  const stopped = Promise.withResolvers<never>();
  const end = (reason: unknown): void => {
    stopped.reject(reason);
    stop.abort();
  };
  let timer: NodeJS.Timeout | undefined;
  const allow = (bytes: number): void => {
    if (stop.signal.aborted) return;
    const limitMs = Math.min(transferMsMax, answerMsMax + bytes / bytesPerMsMin);
    clearTimeout(timer);
    timer = setTimeout(
      () => end(broken(`no answer within ${Math.round(limitMs / 1000)} s`)),
      limitMs,
    );
  };
  const abort = (): void => end(outer?.reason);
  outer?.addEventListener("abort", abort);
  allow(0);
  try {
    return await Promise.race([request(stop.signal, allow), stopped.promise]);
  } finally {
    clearTimeout(timer);
    outer?.removeEventListener("abort", abort);
  }
}

/** Holds the last chunk back until the size is known to be right: half a body must not land. */
async function* whole(body: LargeBody): AsyncGenerator<Uint8Array> {
  let size = 0;
  let held = Buffer.alloc(0);
  for await (const chunk of body.open()) {
    size += chunk.length;
    if (size > body.size) break;
    if (chunk.length === 0) continue;
    yield held;
    // A copy: the source may use its buffer again.
    held = Buffer.from(chunk);
  }
  if (size !== body.size) throw broken("the body has another size than announced");
  yield held;
}

function timeOf(date: Date | undefined): number {
  const ms = date?.getTime() ?? Number.NaN;
  if (Number.isNaN(ms)) throw broken("the answer tells no time");
  return ms;
}

function broken(why: string): StoreFailure {
  return new StoreFailure("unavailable", why);
}
