import { once } from "node:events";
import { createServer, type IncomingMessage, request, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { onTestFinished } from "vitest";
import { versionPath } from "../../../../src/api/versions.ts";

function page(response: ServerResponse, status: number, title: string): void {
  response.writeHead(status, { "content-type": "text/html", server: "nginx" });
  response.end(`<html>\r\n<head><title>${status} ${title}</title></head>\r\n</html>\r\n`);
}

/** Like nginx with a plain `proxy_pass` below /lockd, but the test says when it gives up. */
export class MockProxy {
  url = "";
  /** Path and body of the requests so far. */
  readonly requests: { readonly path: string; readonly body: string }[] = [];
  /** The next request for this path is carried out, and then fails with 502. */
  loses: { readonly path: string; readonly after?: Promise<void> } | undefined;
  /** The next request for this path gets its 502 without being passed on. */
  drops: string | undefined;
  /** Passes on only this many lines of a response, as if that were all. */
  linesMax: number | undefined;
  /** So many of the next requests have their connection closed at once. */
  downFor = 0;
  readonly #open = new Set<ServerResponse>();

  static async before(target: string): Promise<MockProxy> {
    const proxy = new MockProxy();
    const server = createServer(
      (incoming, response) => void proxy.#pass(target, incoming, response),
    );
    await once(server.listen(0, "127.0.0.1"), "listening");
    onTestFinished(() => server.close().closeAllConnections());
    proxy.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/lockd`;
    return proxy;
  }

  /** Answers the open requests with 504, or cuts them if their response has begun. */
  timeOut(): void {
    for (const response of this.#open) {
      if (response.headersSent) response.destroy();
      else page(response, 504, "Gateway Time-out");
    }
  }

  cut(): void {
    for (const response of this.#open) response.destroy();
  }

  async #pass(target: string, incoming: IncomingMessage, response: ServerResponse): Promise<void> {
    const url = incoming.url?.replace(/^\/lockd/, "") ?? "";
    const body = await buffer(incoming);
    const [path = ""] = url.split("?");
    // A question for the version stands for a call only when it keeps that call from being sent.
    if (path !== versionPath || this.downFor > 0) this.requests.push({ path, body: String(body) });
    if (this.downFor-- > 0) return void response.destroy();
    if (this.drops === path) {
      this.drops = undefined;
      return page(response, 502, "Bad Gateway");
    }
    const lost = this.loses?.path === path ? this.loses : undefined;
    if (lost !== undefined) this.loses = undefined;
    const { "transfer-encoding": _chunked, host: _host, ...headers } = incoming.headers;
    const options = { method: incoming.method, headers, agent: false };
    const sent = request(target + url, options, async (answer) => {
      const { "transfer-encoding": _chunks, connection: _closes, ...passed } = answer.headers;
      if (lost !== undefined) {
        await Promise.all([buffer(answer), lost.after]);
        return page(response, 502, "Bad Gateway");
      }
      response.writeHead(answer.statusCode ?? 0, passed).flushHeaders();
      if (this.linesMax === undefined) return void answer.on("error", () => {}).pipe(response);
      const lines = String(await buffer(answer)).split(/(?<=\n)/);
      response.end(lines.slice(0, this.linesMax).join(""));
    });
    this.#open.add(response);
    response.on("close", () => this.#open.delete(response) && sent.destroy());
    sent.on("error", () => {}).end(body);
  }
}
