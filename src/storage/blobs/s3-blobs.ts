/**
 * Blobs in a bucket of S3 or a compatible service. Requests go around the AWS SDK, which would cost
 * every command a third of a second to load.
 */
import { createHash } from "node:crypto";
import { StoreFailure } from "../../engine/ports/store.ts";
import type { S3Url } from "../store-url.ts";
import type { BlobSettings } from "./blob-settings.ts";
import type { BlobBody, BlobPage, Blobs, ByteRange, Created, Got } from "./blobs.ts";
import { HttpLink, type LinkAnswer, NoAnswer } from "./http-link.ts";
import { type S3Keys, s3Keys } from "./s3-keys.ts";
import { type S3Place, s3Place, s3Target } from "./s3-place.ts";
import { type Asked, codeOf, type Refusal, refusalOf, rightRegionOf } from "./s3-refusal.ts";
import { S3Signer } from "./s3-signer.ts";
import { asXml, elementsOf, textOf } from "./xml-text.ts";

/** A store works through up to a thousand names before it answers. */
const manyNamesStallMs = { list: 10_000, delete: 60_000 };

/** For services that delete one name a request. */
const deletesAtOnce = 16;

/** What services without regions expect in a signature. */
const regionDefault = "us-east-1";

interface S3Request {
  readonly verb: Asked["verb"];
  readonly method: string;
  /** Undefined for the bucket itself. */
  readonly name?: string;
  readonly query?: Readonly<Record<string, string>>;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: BlobBody;
  readonly stallMs?: number;
  readonly signal: AbortSignal | undefined;
}

/** @throws invalid_store */
export async function openS3Blobs(url: S3Url, settings: BlobSettings): Promise<S3Blobs> {
  const place = s3Place(url, settings);
  return new S3Blobs(place, await s3Keys(place, settings));
}

export class S3Blobs implements Blobs {
  readonly label: string;
  readonly place: S3Place;
  readonly keys: S3Keys;
  readonly #link: HttpLink;
  readonly #signer = new S3Signer();
  #region: string;
  #serverName: string | undefined;
  #deletesMany = true;

  constructor(place: S3Place, keys: S3Keys, link = new HttpLink(place)) {
    this.label = place.label;
    this.place = place;
    this.keys = keys;
    this.#link = link;
    this.#region = place.region ?? regionDefault;
  }

  /** What the service called itself in its last answer, such as "MinIO". */
  get serverName(): string | undefined {
    return this.#serverName;
  }

  async create(name: string, body: BlobBody, signal?: AbortSignal): Promise<Created> {
    const headers = { "content-type": "application/octet-stream", ...this.place.createHeaders };
    let answer: LinkAnswer;
    try {
      answer = await this.#send({ verb: "create", method: "PUT", name, headers, body, signal });
    } catch (error) {
      if (signal?.aborted) return { made: false, why: "the request was aborted" };
      if (!(error instanceof NoAnswer)) throw error;
      if (error.isLasting) throw this.#unreached(error);
      return { made: false, why: error.message };
    }
    if (answer.status === 200) {
      const at = Date.parse(answer.headers.date ?? "");
      if (Number.isNaN(at)) return { made: false, why: "the answer has no Date header" };
      return { made: true, at };
    }
    // Another kind of success promises too little, but the object may be there.
    if (answer.status < 300) return { made: false, why: `the status ${answer.status}` };
    const { kind, why } = this.#refusal(answer, "create");
    if (kind === "unavailable" || answer.wasRepeated) return { made: false, why };
    throw new StoreFailure(kind, `${this.label}: ${why}`);
  }

  async get(name: string, range?: ByteRange, signal?: AbortSignal): Promise<Got> {
    const headers = range && { range: `bytes=${range.from}-${range.from + range.length - 1}` };
    const request = { verb: "get", method: "GET", name, headers: headers ?? {}, signal } as const;
    const answer = await this.#ask(request, (code) => code === "NoSuchKey");
    const at = this.#time(answer.headers.date, "Date header");
    if (answer.status >= 300) return { at, blob: undefined };
    const written = this.#time(answer.headers["last-modified"], "Last-Modified header");
    const { body } = answer;
    if (answer.status !== 206) {
      // A service may ignore the range.
      const bytes = range ? body.subarray(range.from, range.from + range.length) : body;
      return { at, blob: { bytes, size: body.length, written } };
    }
    const [, from, size] =
      /^bytes (\d+)-\d+\/(\d+)$/.exec(answer.headers["content-range"] ?? "") ?? [];
    if (Number(from) !== range?.from) throw this.#malformed("the range that was asked for");
    return { at, blob: { bytes: body, size: Number(size), written } };
  }

  async list(
    prefix: string,
    next?: string,
    signal?: AbortSignal,
    after?: string,
  ): Promise<BlobPage> {
    const below = this.place.prefix + prefix;
    const start = next
      ? { "continuation-token": next }
      : after && { "start-after": this.place.prefix + after };
    const query = { "list-type": "2", prefix: below, ...start };
    const stallMs = manyNamesStallMs.list;
    const answer = await this.#ask({ verb: "list", method: "GET", query, stallMs, signal });
    const [xml] = elementsOf(answer.body.toString(), "ListBucketResult");
    if (xml === undefined) throw this.#malformed("a listing");
    const blobs = elementsOf(xml, "Contents").map((entry) => ({
      name: (textOf(entry, "Key") ?? "").slice(this.place.prefix.length),
      written: this.#time(textOf(entry, "LastModified"), "LastModified"),
    }));
    const goesOn = textOf(xml, "IsTruncated") === "true";
    const token = goesOn ? textOf(xml, "NextContinuationToken") : undefined;
    if (goesOn && !token) throw this.#malformed("a token for the next page");
    return {
      at: this.#time(answer.headers.date, "Date header"),
      // Consoles make an empty object for a folder.
      blobs: blobs.filter(({ name }) => !name.endsWith("/")),
      next: token,
    };
  }

  async delete(names: readonly string[], signal?: AbortSignal): Promise<void> {
    signal?.throwIfAborted();
    if (names.length > 1 && this.#deletesMany && (await this.#deleteMany(names, signal))) return;
    const deleteOne = (name: string): Promise<unknown> =>
      this.#ask({ verb: "delete", method: "DELETE", name, signal }, (code) => code === "NoSuchKey");
    for (let at = 0; at < names.length; at += deletesAtOnce) {
      await Promise.all(names.slice(at, at + deletesAtOnce).map(deleteOne));
    }
  }

  /**
   * The ids of the bucket's lifecycle rules that would delete objects in these folders by their
   * age, or move them where they cannot be read. @throws StoreFailure
   */
  async expiringRules(folders: readonly string[], signal?: AbortSignal): Promise<string[]> {
    const expires = (rule: string): boolean =>
      /<(Days|Date)>/.test(elementsOf(rule, "Expiration").join()) ||
      />(GLACIER|DEEP_ARCHIVE)</.test(elementsOf(rule, "Transition").join());
    const rules = (await this.#rules(folders, signal)).filter(expires);
    return rules.map((rule) => textOf(rule, "ID") || "(no id)");
  }

  /** True if what is deleted stays as an old version that no rule expires. @throws StoreFailure */
  async keepsOldVersions(folders: readonly string[], signal?: AbortSignal): Promise<boolean> {
    const query = { versioning: "" };
    const answer = await this.#ask({ verb: "lifecycle", method: "GET", query, signal });
    if (textOf(answer.body.toString(), "Status") !== "Enabled") return false;
    const rules = await this.#rules(folders, signal);
    return !rules.some((rule) => rule.includes("<NoncurrentVersionExpiration>"));
  }

  async close(): Promise<void> {
    this.#link.close();
  }

  /** The enabled lifecycle rules that apply to objects in these folders, as XML. */
  async #rules(folders: readonly string[], signal: AbortSignal | undefined): Promise<string[]> {
    const request = { verb: "lifecycle", method: "GET", query: { lifecycle: "" }, signal } as const;
    const answer = await this.#ask(request, (code) => code === "NoSuchLifecycleConfiguration");
    const paths = folders.map((folder) => this.place.prefix + folder);
    return elementsOf(answer.body.toString(), "Rule").filter((rule) => {
      const below = textOf(rule, "Prefix") ?? "";
      return (
        textOf(rule, "Status") === "Enabled" &&
        // No object of a store has tags.
        elementsOf(rule, "Tag").length === 0 &&
        paths.some((path) => path.startsWith(below) || below.startsWith(path))
      );
    });
  }

  /** False if names may be left: deleting them one by one then works, or tells the reason. */
  async #deleteMany(names: readonly string[], signal: AbortSignal | undefined): Promise<boolean> {
    const keys = names.map(
      (name) => `<Object><Key>${asXml(this.place.prefix + name)}</Key></Object>`,
    );
    const body = Buffer.from(`<Delete><Quiet>true</Quiet>${keys.join("")}</Delete>`);
    const md5 = createHash("md5").update(body).digest("base64");
    const headers = { "content-type": "application/xml", "content-md5": md5 };
    const stallMs = manyNamesStallMs.delete;
    const answer = await this.#ask(
      { verb: "delete", method: "POST", query: { delete: "" }, headers, body, stallMs, signal },
      // A timeout or an expired token is a 400 too, and says nothing about the service.
      (_code, refused) =>
        [400, 405, 501].includes(refused.status) &&
        this.#refusal(refused, "delete").kind !== "unavailable",
    );
    if (answer.status >= 300) this.#deletesMany = false;
    return answer.status < 300 && codeOf(answer) === undefined;
  }

  /** A success, or an error that the caller expects. @throws StoreFailure */
  async #ask(
    request: S3Request,
    isExpected?: (code: string | undefined, answer: LinkAnswer) => boolean,
  ): Promise<LinkAnswer> {
    const answer = await this.#send(request).catch((error: unknown) => {
      throw error instanceof NoAnswer ? this.#unreached(error) : error;
    });
    if (answer.status < 300 || isExpected?.(codeOf(answer), answer)) return answer;
    const { kind, why } = this.#refusal(answer, request.verb);
    throw new StoreFailure(kind, `${this.label}: ${why}`);
  }

  #refusal(answer: LinkAnswer, verb: Asked["verb"]): Refusal {
    return refusalOf(answer, { place: this.place, keys: this.keys, verb });
  }

  /** Where nobody has named a region, the service's word for it is taken. */
  async #send(request: S3Request): Promise<LinkAnswer> {
    const region = this.#region;
    const answer = await this.#sendFor(region, request);
    this.#serverName = answer.headers.server?.toString();
    const right = this.place.region === undefined ? rightRegionOf(answer) : undefined;
    if (right === undefined || right === region || answer.wasRepeated) return answer;
    this.#region = right;
    return this.#sendFor(right, request);
  }

  async #sendFor(region: string, request: S3Request): Promise<LinkAnswer> {
    const { method, name, query, body, stallMs, signal } = request;
    const path = s3Target(this.place, name, query);
    const headers = { host: this.place.host, ...request.headers };
    const sent = { method, path, headers, body, stallMs, signal };
    const key = await this.keys.current(signal);
    if (key === undefined) return this.#link.send(sent);
    const signed = this.#signer.sign(sent, { key, region, now: new Date() });
    return this.#link.send({ ...sent, headers: signed });
  }

  #unreached({ message, isLasting }: NoAnswer): StoreFailure {
    const fix = message.includes("speak TLS") ? "; add ?insecure=1 to the URL for plain HTTP" : "";
    const why = `${this.label} cannot be reached: ${message}${fix}`;
    return new StoreFailure(isLasting ? "failed" : "unavailable", why);
  }

  #time(text: string | undefined, what: string): number {
    const time = Date.parse(text ?? "");
    if (Number.isNaN(time)) throw this.#malformed(`a valid ${what}`);
    return time;
  }

  #malformed(lacking: string): StoreFailure {
    const why = `${this.place.endpoint} answered without ${lacking}; check that it serves S3`;
    return new StoreFailure("failed", `${this.label}: ${why}`);
  }
}
