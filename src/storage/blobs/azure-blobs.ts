/**
 * Blobs in an Azure container. A container that is missing counts as empty, and the first write
 * makes it. Once it has been seen, its absence is a failure: a log must not go on in a new one.
 */
import { Readable } from "node:stream";
import type { ContainerClient, IHttpClient } from "@azure/storage-blob";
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
  sizeOfBody,
} from "./blobs.ts";
import { HttpLink, NoAnswer } from "./http-link.ts";

/** Each blob is deleted by a request of its own; so many are on their way. */
const deletesAtOnce = 8;

/** Refusals of a write that say that the name is taken; the last is for a token without `w`. */
const takenCodes = ["BlobAlreadyExists", "ConditionNotMet", "UnauthorizedBlobOverwrite"];

type Credentials = ReturnType<typeof azureAccess>;

/** Sends no request yet. @throws invalid_store */
export async function openAzureBlobs(url: AzureUrl, settings: BlobSettings): Promise<Blobs> {
  const credentials = azureAccess(url, settings);
  const { access, secret } = credentials;
  const sdk = await import("@azure/storage-blob");
  const { host, protocol } = new URL(access.endpoint);
  const link = new HttpLink({ host, isSecure: protocol === "https:" });
  const isSas = access.source === "sas_token";
  const pipeline = sdk.newPipeline(
    isSas ? undefined : new sdk.StorageSharedKeyCredential(access.account, secret),
    { retryOptions: { maxTries: 1 }, httpClient: over(link) },
  );
  const address = `${access.endpoint}/${url.container}${isSas ? `?${secret}` : ""}`;
  try {
    const container = new sdk.ContainerClient(address, pipeline);
    return new AzureBlobs({ container, link, prefix: url.prefix }, credentials);
  } catch {
    const fix = `an emulator's endpoint ends in the account: ${access.endpoint}/${access.account}`;
    throw failure("invalid_store", `${access.label}: ${fix}`);
  }
}

/** The SDK writes, signs and parses; the link sends, within its time limits. */
function over(link: HttpLink): IHttpClient {
  return {
    async sendRequest(request) {
      const { method, body: content } = request;
      const { pathname, search } = new URL(request.url);
      const size = Number(request.headers.get("content-length"));
      const answer = await link.send({
        method,
        path: pathname + search,
        headers: request.headers.toJson(),
        body: typeof content === "function" ? { size, open: content } : content,
        signal: request.abortSignal as AbortSignal | undefined,
      });
      const { status, body } = answer;
      // A refusal of the second attempt does not show that the first wrote nothing.
      if (answer.wasRepeated && method === "PUT" && status >= 300) throw new NoAnswer(`${status}`);
      const headers = request.headers.clone();
      for (const name of headers.headerNames()) headers.remove(name);
      for (const [name, value] of Object.entries(answer.headers)) headers.set(name, `${value}`);
      return request.streamResponseStatusCodes?.has(status)
        ? { request, status, headers, readableStreamBody: Readable.from([body]) }
        : { request, status, headers, bodyAsText: body.toString() };
    },
  };
}

interface Connection {
  readonly container: ContainerClient;
  readonly link: HttpLink;
  readonly prefix: string;
}

class AzureBlobs implements Blobs {
  readonly label: string;
  readonly #container: ContainerClient;
  readonly #link: HttpLink;
  readonly #prefix: string;
  readonly #credentials: Credentials;
  #hasSeenContainer = false;

  constructor({ container, link, prefix }: Connection, credentials: Credentials) {
    this.label = credentials.access.label;
    this.#container = container;
    this.#link = link;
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
      if (error instanceof StoreFailure) throw error;
      const isTaken = takenCodes.includes(refusalOf(error)?.code ?? "");
      const failed = azureFailure(error, "write", this.#credentials);
      if (isTaken || failed.kind === "unavailable") return { made: false, why: whyOf(error) };
      throw failed;
    }
  }

  async get(name: string, range?: ByteRange, signal?: AbortSignal): Promise<Got> {
    const blob = this.#container.getBlobClient(this.#prefix + name);
    const read = async (): Promise<Got> => {
      const options = { ...until(signal), maxRetryRequests: 0 };
      const answer = await blob.download(range?.from, range?.length, options);
      const { contentRange, readableStreamBody } = answer;
      const chunks: Buffer[] = [];
      for await (const chunk of readableStreamBody ?? []) chunks.push(chunk as Buffer);
      const bytes = Buffer.concat(chunks);
      const size = range === undefined ? bytes.length : Number(contentRange?.split("/")[1]);
      if (Number.isNaN(size)) throw new NoAnswer("the answer ignores the range");
      const written = timeOf(answer.createdOn ?? answer.lastModified);
      return { at: timeOf(answer.date), blob: { bytes, size, written } };
    };
    return this.#ask("read", read, (at) => ({ at, blob: undefined }), signal);
  }

  list(prefix: string, next?: string, signal?: AbortSignal, after?: string): Promise<BlobPage> {
    const start = !next && after ? { startFrom: this.#prefix + after } : {};
    const read = async (): Promise<BlobPage> => {
      const pages = this.#container
        .listBlobsFlat({ prefix: this.#prefix + prefix, ...start, ...until(signal) })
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
      throw new NoAnswer("the answer holds no list");
    };
    return this.#ask("list", read, (at) => ({ at, blobs: [], next: undefined }), signal);
  }

  async delete(names: readonly string[], signal?: AbortSignal): Promise<void> {
    const remove = (name: string): Promise<unknown> => {
      const blob = this.#container.getBlobClient(this.#prefix + name);
      return this.#ask<unknown>(
        "delete",
        () => blob.delete(until(signal)),
        () => {},
        signal,
      );
    };
    for (let at = 0; at < names.length; at += deletesAtOnce) {
      await Promise.all(names.slice(at, at + deletesAtOnce).map(remove));
    }
  }

  async close(): Promise<void> {
    this.#link.close();
  }

  async #put(name: string, body: BlobBody, signal: AbortSignal | undefined): Promise<Created> {
    const blob = this.#container.getBlockBlobClient(this.#prefix + name);
    const content = body instanceof Uint8Array ? body : () => Readable.from(body.open());
    const options = { ...until(signal), conditions: { ifNoneMatch: "*" } };
    const { date } = await blob.upload(content, sizeOfBody(body), options);
    this.#hasSeenContainer = true;
    return { made: true, at: timeOf(date) };
  }

  async #makeContainer(signal: AbortSignal | undefined): Promise<void> {
    try {
      await this.#container.createIfNotExists(until(signal));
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
    request: () => Promise<Answer>,
    absent: (at: number) => Answer,
    signal: AbortSignal | undefined,
  ): Promise<Answer> {
    const mayBeMissing = !this.#hasSeenContainer;
    try {
      const answer = await request();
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

function until(signal: AbortSignal | undefined): { readonly abortSignal?: AbortSignal } {
  return signal === undefined ? {} : { abortSignal: signal };
}

function timeOf(date: Date | undefined): number {
  const ms = date?.getTime() ?? Number.NaN;
  if (Number.isNaN(ms)) throw new NoAnswer("the answer tells no time");
  return ms;
}
