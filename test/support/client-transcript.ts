/**
 * The interpreter for transcripts of what the client sends, byte for byte, and how it reads a
 * response: `> answer 200 x-fencing-token=7 {"acked":true}` sets the response for the following
 * calls, and `> queues.ack {"queue":"jobs"}` is a call with its arguments.
 */

import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { LockdError } from "../../src/api/errors.ts";
import { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import { boundary, visible } from "./server-transcript.ts";
import { withVersion } from "./version-response.ts";

interface ScriptedResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
}

type Method = (...args: readonly unknown[]) => Promise<unknown>;

/** Calls whose second argument is bytes. */
const withBody = new Set(["update", "queues.enqueue", "attachments.attach"]);

/** One client, and a server that sends whichever response the transcript has set. */
export class ClientTranscript {
  #response: ScriptedResponse = { status: 200, headers: {}, body: "{}" };
  #sent: string[] = [];
  #server: Promise<Server> | undefined;
  #lockd: HttpLockd | undefined;

  async run(command: string): Promise<readonly string[]> {
    const [, verb = "", rest = ""] = /^(\S+) ?(.*)$/s.exec(command) ?? [];
    if (verb === "answer") {
      this.#response = parseResponse(rest);
      return [];
    }
    this.#server ??= this.#listen();
    const { port } = (await this.#server).address() as AddressInfo;
    this.#lockd ??= new HttpLockd({
      wire: "never",
      endpoints: `http://127.0.0.1:${port}`,
      failureRetries: 0,
    });
    this.#sent = [];
    const result = await outcome(methodOf(this.#lockd, verb), argumentsOf(verb, rest));
    return [...this.#sent, `  ${result.replaceAll(String(port), "<port>")}`];
  }

  async stop(): Promise<void> {
    await this.#lockd?.close();
    const server = await this.#server;
    server?.closeAllConnections();
    server?.close();
  }

  async #listen(): Promise<Server> {
    const server = createServer(
      withVersion(async (request, response) => {
        const chunks: Buffer[] = [];
        for await (const chunk of request) chunks.push(chunk);
        const headers = request.rawHeaders
          .flatMap((name, at, all) => (at % 2 === 0 ? [`${name}: ${all[at + 1]}`] : []))
          .filter((line) => !/^(host|connection): /.test(line));
        const body = Buffer.concat(chunks).toString();
        const named = headers.join("; ").replace(/(?<=idempotency-key: )[\da-f-]{36}/, "<minted>");
        const head = [`${request.method} ${request.url}`, named];
        const said = [...head.flatMap(visible), ...visible(body)];
        this.#sent.push(...said.map((line) => line.replace(boundary, "$1<boundary>")));
        response.writeHead(this.#response.status, this.#response.headers);
        response.end(this.#response.body);
      }),
    );
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    return server;
  }
}

function parseResponse(text: string): ScriptedResponse {
  const [, status, named = "", body = ""] =
    /^(\d+)((?: [a-z][a-z-]*=\S*)*) ?(.*)$/s.exec(text) ?? [];
  const headers = named.split(" ").flatMap((word) => {
    const at = word.indexOf("=");
    return at === -1 ? [] : [[word.slice(0, at), word.slice(at + 1)]];
  });
  return { status: Number(status), headers: Object.fromEntries(headers), body };
}

function methodOf(lockd: HttpLockd, name: string): Method {
  const [group, verb] = name.split(".");
  const target: object = verb === undefined ? lockd : Reflect.get(lockd, group ?? "");
  const method: unknown = Reflect.get(target, verb ?? name);
  if (typeof method === "function") return (...args) => method.apply(target, args);
  throw new Error(`no call: ${name}`);
}

/** JSON values with commas between them. */
function argumentsOf(name: string, text: string): unknown[] {
  const args = JSON.parse(`[${text}]`) as unknown[];
  return args.map((value, at) =>
    at === 1 && withBody.has(name) ? Buffer.from(String(value)) : value,
  );
}

async function outcome(method: Method, args: readonly unknown[]): Promise<string> {
  try {
    return `= ${JSON.stringify(await plain(await method(...args)))}`;
  } catch (error) {
    if (!(error instanceof LockdError)) throw error;
    const { name, code, operation, outcomeUnknown, message } = error;
    const doubt = outcomeUnknown ? ", outcome unknown" : "";
    return `! ${name} ${code} (${operation}${doubt}) ${message}`;
  }
}

/** Fields in the order of their names, bytes as text, streams as lists. */
async function plain(value: unknown): Promise<unknown> {
  if (value instanceof Uint8Array) return Buffer.from(value).toString();
  if (typeof value !== "object" || value === null) return value;
  if (Symbol.asyncIterator in value) {
    const items: unknown[] = [];
    for await (const item of value as AsyncIterable<unknown>) items.push(await plain(item));
    return "end" in value ? [...items, await plain(value.end)] : items;
  }
  if (Array.isArray(value)) return await Promise.all(value.map(plain));
  const fields = Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1));
  const shown = fields.map(async ([name, field]) => [name, await plain(field)] as const);
  return Object.fromEntries(await Promise.all(shown));
}
