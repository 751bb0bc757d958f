/**
 * The interpreter for transcripts of a server's responses, byte for byte: `> POST /v1/acquire
 * x-txn-id=abc {"key":"a"}`. `$lease_id` stands for the last value that a response had under this
 * name. Ids, times and lengths that follow from them are masked, so that a transcript is the same
 * in every run.
 */
import { connect } from "node:net";
import { NaiveIndex } from "./naive-index.ts";
import { type RealServer, startRealServer } from "./real-server.ts";

/** Milliseconds within which a response must be complete. */
const responseMsMax = 120_000;

/** Fields whose values differ in every run. */
const changing =
  /"(lease_id|txn_id|meta_etag|state_txn_id|state_lease_id|flush_id|cursor|id|store)":"[^"]+"/g;
const changingNumber =
  /"(\w+_ms|(?:oldest_age|head_age|retry_after|running|unserved)_seconds)":\d+/g;

export const boundary = /(boundary=|--)[0-9a-f]{32,40}/g;

/** Masks the parts of a response that differ in every run. */
function masked(text: string): string {
  return text
    .replace(changing, '"$1":"<$1>"')
    .replace(changingNumber, '"$1":<time>')
    .replace(/(Retry-After: |for another )\d+/g, "$1<seconds>")
    .replace(/[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}/g, "<uuid>")
    .replace(/\b[0-9a-v]{20}\b/g, "<xid>")
    .replace(boundary, "$1<boundary>")
    .replace(/^id: \S+/gm, "id: <id>")
    .replace(/\b1[789]\d{8}\b/g, "<unix>")
    .replace(/\d{4}-\d\d-\d\dT[0-9:.]+Z/g, "<time>");
}

/** Shows line ends as escapes, each at the end of a line of its own. */
export function visible(text: string): string[] {
  const lines = text.replaceAll("\r", "\\r").replaceAll("\n", "\\n\n").split("\n");
  return lines.filter((line) => line !== "").map((line) => `  ${line}`);
}

interface RawRequest {
  readonly head: string;
  readonly body: Buffer;
  /** For an endless response: stop reading once it contains this text. */
  readonly until: string | undefined;
}

/** One server on an empty store, and the values of its earlier responses. */
export class ServerTranscript {
  readonly #known = new Map<string, string>();
  #server: Promise<RealServer> | undefined;

  async run(command: string): Promise<readonly string[]> {
    this.#server ??= startRealServer({ index: (store) => new NaiveIndex(store) });
    const { url } = await this.#server;
    const response = await send(url, parseRequest(this.#filled(command)));
    for (const [, name = "", value = ""] of response.matchAll(/"(\w+)":"?([^",}]+)/g)) {
      this.#known.set(name, value);
    }
    return formatResponse(response);
  }

  async stop(): Promise<void> {
    await (await this.#server)?.stop();
  }

  #filled(command: string): string {
    return command.replace(/\$(\w+)/g, (name, word: string) => this.#known.get(word) ?? name);
  }
}

/** `until=WORD METHOD TARGET header=value… BODY`; of a FORM first the meta, then the payload. */
function parseRequest(command: string): RawRequest {
  const parts = /^(?:until=(\S+) )?(\S+) (\S+)((?: [a-z][a-z-]*=\S*)*)(?: (.*))?$/s.exec(command);
  if (parts === null) throw new Error(`no request: ${command}`);
  const [, until, verb = "", target = "", named = "", text = ""] = parts;
  const headers = named
    .split(" ")
    .filter((word) => word !== "")
    .map((word) => `${word.replace("=", ": ")}\r\n`);
  const isForm = verb === "FORM";
  const body = Buffer.from(isForm ? formOf(text) : text);
  if (isForm) headers.push("content-type: multipart/related; boundary=b\r\n");
  const head =
    `${isForm ? "POST" : verb} ${target} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n` +
    `X-Correlation-Id: story\r\nContent-Length: ${body.length}\r\n${headers.join("")}\r\n`;
  return { head, body, until };
}

function formOf(text: string): string {
  const [, meta = "", payload = ""] = /^(\S*) ?(.*)$/s.exec(text) ?? [];
  const part = (name: string): string =>
    `--b\r\nContent-Disposition: form-data; name="${name}"\r\n\r\n`;
  return `${part("meta")}${meta}\r\n${part("payload")}${payload}\r\n--b--\r\n`;
}

function send(url: string, { head, body, until }: RawRequest): Promise<string> {
  const { hostname, port } = new URL(url);
  return new Promise((resolve, reject) => {
    const socket = connect(Number(port), hostname);
    const received: Buffer[] = [];
    const limit = setTimeout(() => {
      socket.destroy(new Error(`no end of the answer to ${head}${Buffer.concat(received)}`));
    }, responseMsMax);
    socket.on("data", (chunk: Buffer) => {
      received.push(chunk);
      if (until !== undefined && Buffer.concat(received).includes(until)) socket.end();
    });
    socket.on("error", reject);
    socket.on("close", () => {
      clearTimeout(limit);
      resolve(Buffer.concat(received).toString());
    });
    socket.write(Buffer.concat([Buffer.from(head), body]));
  });
}

/** Status, headers in one line, body. Node's default headers are left out. */
function formatResponse(response: string): string[] {
  const end = response.indexOf("\r\n\r\n");
  const [status = "", ...headers] = response.slice(0, end).split("\r\n");
  const sent = response.slice(end + 4);
  const isChunked = headers.includes("Transfer-Encoding: chunked");
  const length = `Content-Length: ${Buffer.byteLength(sent)}`;
  const shownHeaders = headers
    .filter((line) => !/^(Date: .*|Connection: close)$/.test(line))
    .map((line) => (line === length && line !== "Content-Length: 0" ? "Content-Length" : line));
  const body = isChunked ? unchunked(sent) : sent;
  return [`  ${status}`, `  ${masked(shownHeaders.join("; "))}`, ...visible(masked(body))];
}

/** The bytes of chunks, and the trailers behind them. */
function unchunked(text: string): string {
  let rest = Buffer.from(text);
  let body = "";
  for (;;) {
    const lineEnd = rest.indexOf("\r\n");
    const size = Number.parseInt(rest.subarray(0, lineEnd).toString(), 16);
    // NaN: the connection ended before the last chunk.
    if (!(size > 0))
      return (
        body +
        rest
          .toString()
          .slice(lineEnd + 2)
          .replace(/\r\n$/, "")
      );
    body += rest.subarray(lineEnd + 2, lineEnd + 2 + size).toString();
    rest = rest.subarray(lineEnd + 4 + size);
  }
}
