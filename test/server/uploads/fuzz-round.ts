/** One `acquireForUpdate` of the upload fuzzer, with all that its holder sends and must receive. */
import assert from "node:assert/strict";
import { hash, randomUUID } from "node:crypto";
import { gzipSync } from "node:zlib";
import type { LeaseSession, LockdClient, StateSnapshot } from "../../../src/index.ts";
import type { Http2Client } from "../tls-clients.ts";
import { bodyOf, piecesOf, type Round, type Write } from "./fuzz-draws.ts";
import { type Contents, type KeyModel, oneOf } from "./key-model.ts";
import { type Headers, leaseHeaders, type Opener, overHttp2 } from "./open-request.ts";

export interface FuzzClient {
  readonly library: LockdClient;
  readonly http1: Opener;
  readonly http2: Http2Client;
  /** Resolves when the server is done with the request of this id, if it has begun it. */
  readonly handled: (correlationId: string) => Promise<void> | undefined;
  /** Notes what happened, for the report of a failure and to show what a run has covered. */
  readonly note: (event: string) => void;
}

const givenUp = new Error("the holder gives up");

export async function stateOf(snapshot: StateSnapshot): Promise<Omit<Contents, "attachment">> {
  const state = hash("sha256", await snapshot.bytes());
  assert.equal(snapshot.etag, state, "the etag is not that of the state");
  return { version: snapshot.version, state };
}

export async function contentsOf(session: LeaseSession, state?: StateSnapshot): Promise<Contents> {
  const seen = await stateOf(state ?? (await session.get()));
  const [info] = await session.attachments.list();
  const file = info && (await session.attachments.retrieve({ name: info.name }));
  return { ...seen, attachment: file ? hash("sha256", await file.bytes()) : "" };
}

export async function playRound(client: FuzzClient, model: KeyModel, round: Round): Promise<void> {
  const abort = new AbortController();
  const request = { key: round.key, owner: "fuzzer", ttlMs: 1_800_000 };
  const options = { signal: abort.signal, retryHandler: false };
  let finishLate: (() => Promise<void>) | undefined;
  const handler = async ({ session, state }: { session: LeaseSession; state: StateSnapshot }) => {
    model.granted(session.fencingToken);
    const holder = new Holder(client, session, model.found(await contentsOf(session, state)));
    if (round.late) finishLate = await holder.beginLate(round.late);
    for (const write of round.writes) await holder.write(write);
    if (round.rivals.length > 0) await holder.race(round.rivals);
    if (round.hasQuitter) await holder.waitAndQuit();
    client.note(`ending: ${round.ending}`);
    return await holder.end(round, model, abort);
  };
  try {
    model.acknowledged(await client.library.acquireForUpdate(request, handler, options));
  } catch (error) {
    if (error !== givenUp) throw error;
  }
  await finishLate?.();
}

class Holder {
  readonly #client: FuzzClient;
  readonly #session: LeaseSession;
  readonly #committed: Contents;
  /** The committed contents with what is staged. */
  #view: Contents;

  constructor(client: FuzzClient, session: LeaseSession, committed: Contents) {
    this.#client = client;
    this.#session = session;
    this.#committed = committed;
    this.#view = committed;
  }

  async write(write: Write): Promise<void> {
    const { what, via, condition, size } = write;
    // Only over HTTP/2 can a later request show that the server has seen a complete one.
    const outcome = write.outcome === "unheard" && via !== "http2" ? "whole" : write.outcome;
    const refusals: Headers = { oldVersion: "version_conflict", otherEtag: "etag_mismatch" };
    const refusal = what === "state" ? refusals[condition] : undefined;
    this.#client.note(
      `${this.#session.key}: ${what} of ${size} by ${via}, ${condition}, ${outcome}`,
    );
    const received = await this.#send({ ...write, outcome });
    if (outcome === "whole") assert.equal(received, refusal ?? "done");
    else if (outcome !== "unheard")
      assert.notEqual(received, "done", "half a body was acknowledged");
    const before = this.#view;
    const after = this.#with(write);
    const outcomes = { whole: [after], unheard: [before, after], reset: [before], short: [before] };
    await this.#look(refusal === undefined ? outcomes[outcome] : [before]);
    this.#client.note(
      `${outcome}: ${refusal ?? (this.#view[what] === before[what] ? "kept" : "staged")}`,
    );
  }

  async race(rivals: readonly Write[]): Promise<void> {
    const common = { what: "state", condition: "etag", outcome: "whole" } as const;
    const writes = rivals.map((write) => ({ ...write, ...common }));
    const received = await Promise.all(writes.map((write) => this.#send(write)));
    assert.deepEqual(received.toSorted(), ["done", "etag_mismatch"]);
    await this.#look(
      writes.filter((_, at) => received[at] === "done").map((one) => this.#with(one)),
    );
    this.#client.note("one rival won");
  }

  async waitAndQuit(): Promise<void> {
    const { http2, note } = this.#client;
    const id = randomUUID();
    const body = { key: this.#session.key, owner: "quitter", block_seconds: 1_800 };
    const { stream } = http2.send("/v1/acquire", body, { "x-correlation-id": id });
    await this.#roundTrips(2);
    stream.destroy(givenUp);
    await this.#client.handled(id);
    note("a waiter quit");
  }

  /** @returns a function that sends the rest, which must be refused */
  async beginLate(write: Write): Promise<() => Promise<void>> {
    const { request, bytes } = this.#open({ ...write, via: "http2", condition: "none" });
    await request.write(bytes.subarray(0, -1));
    return async () => {
      await request.write(bytes.subarray(-1)).then(request.end);
      assert.equal((await request.reply).error, "lease_required");
      this.#client.note("a late upload was refused");
    };
  }

  /** @returns the version that an acknowledgement confirms @throws `givenUp`, to roll back */
  async end({ ending, last }: Round, model: KeyModel, abort: AbortController): Promise<number> {
    const write = { ...last, what: "state", via: "http2", condition: "version" } as const;
    const after = this.#with(write);
    if (ending === "commit") {
      model.ending(this.#view);
      return this.#view.version;
    }
    if (ending === "updateAndRelease") {
      model.ending(after);
      const conditions = { ifVersion: this.#view.version, ifEtag: null };
      return (await this.#session.updateAndRelease(bodyOf(write).bytes, conditions)).newVersion;
    }
    if (ending === "unheardCommit") {
      model.ending(this.#committed, after);
      await this.#send({ ...write, outcome: "unheard" }, { "x-lockd-release": "commit" });
    } else model.ending(this.#committed);
    if (ending !== "abort") throw givenUp;
    abort.abort(givenUp);
    return 0;
  }

  #with(write: Write): Contents {
    const version = this.#committed.version + 1;
    return { ...this.#view, version, [write.what]: bodyOf(write).sha256 };
  }

  async #look(allowed: readonly Contents[]): Promise<void> {
    const seen = await contentsOf(this.#session);
    // A read tells the version of the state, which a staged attachment alone does not raise.
    const { state, attachment } = this.#committed;
    const version = seen.version + Number(seen.state === state && seen.attachment !== attachment);
    this.#view = oneOf(allowed, { ...seen, version }, "the holder sees");
  }

  #conditions({ condition }: Write): { ifVersion: number | null; ifEtag: string | null } {
    const { version, state } = this.#view;
    const versions: Record<string, number> = { version, oldVersion: this.#committed.version - 1 };
    const etags: Headers = { etag: state, otherEtag: hash("sha256", state) };
    return { ifVersion: versions[condition] ?? null, ifEtag: etags[condition] ?? null };
  }

  #open(write: Write, more: Headers = {}) {
    const { what, via, isPacked, hasLength, outcome } = write;
    const { ifVersion, ifEtag } = this.#conditions(write);
    const plain = bodyOf(write).bytes;
    const bytes = isPacked ? gzipSync(plain, { level: 1 }) : plain;
    const id = randomUUID();
    const open = via === "http1" ? this.#client.http1 : overHttp2(this.#client.http2);
    const path = what === "state" ? "/v1/update?" : "/v1/attachments?name=file&";
    const request = open(`${path}key=${this.#session.key}`, {
      ...leaseHeaders(this.#session),
      ...(ifVersion !== null && { "x-if-version": String(ifVersion) }),
      ...(ifEtag !== null && { "x-if-state-etag": ifEtag }),
      ...(isPacked && { "content-encoding": "gzip" }),
      ...((hasLength || outcome === "short") && { "content-length": String(bytes.length) }),
      "x-correlation-id": id,
      ...more,
    });
    return { request, bytes, id };
  }

  /** @returns "done", the code of a refusal, or "nothing" */
  async #send(write: Write, more?: Headers): Promise<string> {
    if (write.via === "library") return await this.#sendByLibrary(write);
    const { request, bytes, id } = this.#open(write, more);
    const { outcome } = write;
    for (const piece of sentPieces(write, bytes)) await request.write(piece);
    if (outcome === "short" && write.via === "http1") request.halfClose();
    else if (outcome !== "reset") request.end();
    if (outcome === "reset" || outcome === "unheard")
      await this.#roundTrips(write.roundTrips).then(request.reset);
    const { status, error } = await request.reply;
    if (outcome !== "whole") await this.#roundTrips(1).then(() => this.#client.handled(id));
    return status === 200 ? "done" : (error ?? "nothing");
  }

  async #sendByLibrary(write: Write): Promise<string> {
    async function* body(): AsyncGenerator<Uint8Array> {
      yield* sentPieces(write, bodyOf(write).bytes);
      if (write.outcome !== "whole") throw givenUp;
    }
    try {
      if (write.what === "state") await this.#session.updateStream(body(), this.#conditions(write));
      else await this.#session.attachments.attach({ name: "file", body: body() });
      return "done";
    } catch (error) {
      return (error as { code?: string }).code ?? "nothing";
    }
  }

  async #roundTrips(count: number): Promise<void> {
    for (let made = 0; made < count; made += 1) await this.#client.http2.ask("/healthz");
  }
}

function sentPieces({ outcome, share, pieces }: Write, bytes: Buffer): Buffer[] {
  const isCut = outcome === "reset" || outcome === "short";
  return piecesOf(isCut ? bytes.subarray(0, Math.floor(share * bytes.length)) : bytes, pieces);
}
