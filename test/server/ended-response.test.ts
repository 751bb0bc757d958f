/** Over TLS a client can have read a response before Node reports it as sent. */
import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo, connect } from "node:net";
import { text } from "node:stream/consumers";
import { expect, test } from "vitest";
import { Pipelines } from "../../src/server/http/http1-server.ts";

test("a streamed body behind a response that is complete but not yet sent is served", async () => {
  const pipelines = new Pipelines();
  const server = createServer((request, response) =>
    pipelines.enqueue(response, () => {
      if (request.method === "GET") response.end("first");
      else void text(request).then((body) => response.end(`got ${body}`));
    }),
  ).listen(0, "127.0.0.1");
  await once(server, "listening");
  const client = connect((server.address() as AddressInfo).port, "127.0.0.1");
  // In one write, so that the second request is parsed before the first response has left.
  client.write(
    "GET / HTTP/1.1\r\nHost: a\r\n\r\n" +
      "POST / HTTP/1.1\r\nHost: a\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n" +
      "4\r\nbody\r\n0\r\n\r\n",
  );
  try {
    expect(await text(client)).toMatch(/first.*got body$/s);
  } finally {
    server.close();
  }
});
