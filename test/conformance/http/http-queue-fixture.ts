/** Queue calls as raw HTTP: builds the multipart requests and parses the multipart responses. */
import { expect } from "vitest";
import { boundaryIn, dechunked, post } from "../../server/raw-chunks.ts";
import { RawConnection, type RawHttpResponse } from "../../server/raw-http.ts";
import { until } from "../../support/until.ts";
import { freshQueue } from "../queue-fixture.ts";
import type { HttpFixture } from "./http-fixture.ts";

export interface HttpDelivery {
  readonly message: Readonly<Record<string, unknown>>;
  readonly payload: string;
  readonly payloadHead: string;
  readonly metaHead: string;
}

/** Parses a complete multipart response into deliveries, and checks every delimiter. */
export function deliveriesIn(body: string, boundary: string): HttpDelivery[] {
  expect(body.startsWith(`--${boundary}\r\n`)).toBe(true);
  expect(body.endsWith(`\r\n--${boundary}--\r\n`)).toBe(true);
  const parts = body
    .slice(0, -`\r\n--${boundary}--\r\n`.length)
    .slice(`--${boundary}\r\n`.length)
    .split(`\r\n--${boundary}\r\n`)
    .map((part) => {
      const at = part.indexOf("\r\n\r\n");
      return { head: part.slice(0, at), text: part.slice(at + 4) };
    });
  expect(parts.length % 2).toBe(0);
  return parts.flatMap((meta, at) => {
    const payload = parts[at + 1];
    if (at % 2 === 1 || payload === undefined) return [];
    const fields = JSON.parse(meta.text);
    // The meta part has only `message`, and never a cursor.
    expect(Object.keys(fields)).toEqual(["message"]);
    expect(meta.text.endsWith("}\n")).toBe(true);
    return [
      {
        message: fields.message as Record<string, unknown>,
        payload: payload.text,
        payloadHead: payload.head,
        metaHead: meta.head,
      },
    ];
  });
}

/** A new queue for one test case, with helpers for the calls on it. */
export class HttpQueueFixture {
  readonly queue = freshQueue();
  readonly http: HttpFixture;

  constructor(http: HttpFixture) {
    this.http = http;
  }

  form(meta: object | string, payload?: string): string {
    const text = typeof meta === "string" ? meta : JSON.stringify(meta);
    const part = (name: string, body: string) =>
      `--b\r\nContent-Disposition: form-data; name="${name}"\r\n\r\n${body}\r\n`;
    return `${part("meta", text)}${payload === undefined ? "" : part("payload", payload)}--b--\r\n`;
  }

  /** Sends a multipart body unchanged. */
  send(
    form: string,
    headers: Readonly<Record<string, string>> = {},
    search = "",
  ): Promise<RawHttpResponse> {
    const type = { "Content-Type": "multipart/related; boundary=b" };
    return this.http.post(`/v1/queue/enqueue${search}`, form, { ...type, ...headers });
  }

  /** Enqueues a message; its leases are long unless a case says otherwise. */
  put(payload = "x", meta: object = {}, headers: Readonly<Record<string, string>> = {}) {
    const whole = { queue: this.queue, visibility_timeout_seconds: 600, ...meta };
    return this.send(this.form(whole, payload), headers);
  }

  post(verb: string, more: object = {}, headers: Readonly<Record<string, string>> = {}) {
    return this.http.post(`/v1/queue/${verb}`, { queue: this.queue, ...more }, headers);
  }

  ask(more: object = {}, verb = "dequeue"): Promise<RawHttpResponse> {
    return this.post(verb, { owner: "w", wait_seconds: -1, ...more });
  }

  async page(more: object = {}, verb = "dequeue"): Promise<HttpDelivery[]> {
    const { status, headers, text, json } = await this.ask(more, verb);
    expect([status, json.error]).toEqual([200, undefined]);
    const type = `\r\nContent-Type: ${headers["content-type"]}`;
    const deliveries = deliveriesIn(text, boundaryIn(type));
    expect(headers["x-correlation-id"]).toBe(deliveries[0]?.message.correlation_id);
    return deliveries;
  }

  async take(more: object = {}, verb = "dequeue"): Promise<HttpDelivery> {
    const [delivery] = await this.page({ wait_seconds: 120, ...more }, verb);
    if (delivery === undefined) throw new Error("a page was empty");
    return delivery;
  }

  async expectEmpty(): Promise<void> {
    expect(await this.http.refused(this.ask())).toBe("409 waiting");
  }

  /** A stream on a connection of its own. */
  subscribe(more: object = {}, verb = "subscribe"): RawConnection {
    const raw = new RawConnection(this.http.url);
    const body = JSON.stringify({ queue: this.queue, owner: "w", ...more });
    raw.say(post(`/v1/queue/${verb}`, body));
    return raw;
  }
}

/** The fields of a delivery that ack, nack and extend need. */
export function identityIn({ message }: HttpDelivery): Record<string, unknown> {
  const { message_id, lease_id, fencing_token, txn_id, meta_etag } = message;
  const { state_lease_id, state_fencing_token } = message;
  const own = { message_id, lease_id, fencing_token, txn_id, meta_etag };
  return state_lease_id === undefined ? own : { ...own, state_lease_id, state_fencing_token };
}

/** What arrived on a stream so far, without its chunk sizes. */
export function receivedText(raw: RawConnection): string {
  return dechunked(raw.received).body;
}

/** Waits for a text on a stream, wherever flow control has cut its chunks. */
export function untilReceived(raw: RawConnection, pattern: RegExp): Promise<void> {
  return until(() => expect(receivedText(raw)).toMatch(pattern));
}
