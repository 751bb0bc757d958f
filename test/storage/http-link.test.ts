/** HTTP as the link to a bucket speaks it, in bare bytes. */
import { once } from "node:events";
import { createServer as createSecureServer } from "node:https";
import { type AddressInfo, createServer, type Socket } from "node:net";
import tls from "node:tls";
import { expect, type TestContext, test } from "vitest";
import { parseServerBundle, tlsOptionsOf } from "../../src/security/bundle.ts";
import { AnswerReader } from "../../src/storage/blobs/answer-reader.ts";
import { HttpLink } from "../../src/storage/blobs/http-link.ts";
import { largeBody } from "../conformance/blob-suite.ts";
import { TestCa } from "../support/certificates.ts";
import { until } from "../support/until.ts";

const ok = "HTTP/1.1 200 OK\r\n";
const chunked = `${ok}Transfer-Encoding: chunked\r\n\r\n`;
const sized = (body: string): string => `${ok}Content-Length: ${body.length}\r\n\r\n${body}`;

/** Feeds the text in pieces of a size, and then the connection's end. */
function read(text: string, size: number) {
  const reader = new AnswerReader();
  for (let at = 0; at < text.length; at += size) {
    const answer = reader.take(Buffer.from(text.slice(at, at + size), "latin1"));
    if (answer !== undefined) return answer;
  }
  return reader.end();
}

const framed = [
  [sized("a\r\n\r\nb"), "a\r\n\r\nb"],
  [sized(""), ""],
  [`${chunked}A;x=y\r\n0123456789\r\n2\r\n\r\n\r\n0\r\nSum: 1\r\n\r\n`, "0123456789\r\n"],
  [`HTTP/1.1 100 Continue\r\n\r\n${sized("late")}`, "late"],
  ["HTTP/1.1 204\r\n\r\n", ""],
] as const;

test.for(framed)("%j is read however it is cut, and never in part", ([text, body]) => {
  for (let size = 1; size <= text.length; size += 1) {
    expect(read(text, size)).toMatchObject({ body: Buffer.from(body), isReusable: true });
    expect(read(text.slice(0, size - 1), 7)).toBeUndefined();
  }
});

test.for([
  `${ok}\r\nall`,
  `${ok}Connection: Close\r\nContent-Length: 3\r\n\r\nall`,
  sized("all").replace("1.1", "1.0"),
  `${sized("all")}more`,
])("%j is the last answer on its connection", (text) => {
  expect(read(text, 1000)).toMatchObject({ body: Buffer.from("all"), isReusable: false });
});

test.for([
  ["another protocol", "SSH-2.0\r\n\r\n"],
  ["two lengths", `${ok}Content-Length: 1\r\nContent-Length: 2\r\n\r\nab`],
  ["a negative length", `${ok}Content-Length: -1\r\n\r\n`],
  ["length and chunks", `${ok}Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n`],
  ["an unknown coding", `${ok}Transfer-Encoding: gzip\r\n\r\n`],
  ["a space before the colon", `${ok}Content-Length : 1\r\n\r\nab`],
  ["a chunk that is too long", `${chunked}1\r\nab\r\n0\r\n\r\n`],
  ["a chunk without a size", `${chunked}1x\r\na\r\n0\r\n\r\n`],
  ["an endless head", ok + "a".repeat(70_000)],
] as const)("refuses %s", ([, text]) => {
  expect(() => read(text, 1000)).toThrow("not valid HTTP");
});

/** Answers each request with the number of its connection, as soon as it begins. */
async function linkToCounter(context: TestContext) {
  const sockets: Socket[] = [];
  const server = createServer((socket) => {
    const answer = sized(String(sockets.push(socket)));
    socket.on("error", () => {});
    socket.on("data", (bytes) => bytes.includes(" HTTP/1.1\r\n") && socket.write(answer));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  const link = new HttpLink({ host: `127.0.0.1:${port}`, isSecure: false });
  context.onTestFinished(() => {
    link.close();
    server.close();
  });
  const ask = async (more = {}): Promise<string> =>
    (await link.send({ method: "PUT", path: "/", headers: {}, ...more })).body.toString();
  return { sockets, ask };
}

test("bytes on an idle connection are not taken for the next answer", async (context) => {
  const { sockets, ask } = await linkToCounter(context);
  expect([await ask(), await ask()]).toEqual(["1", "1"]);
  sockets[0]?.write(sized("stray"));
  await until(() => sockets[0]?.destroyed === true);
  expect(await ask()).toBe("2");
});

test("an answer before the end of the body costs the connection", async (context) => {
  const { ask } = await linkToCounter(context);
  const answered = Promise.withResolvers<void>();
  async function* open() {
    await answered.promise;
    yield* largeBody(10).open();
  }
  expect(await ask({ body: { size: 10, open } })).toBe("1");
  answered.resolve();
  expect(await ask()).toBe("2");
});

test("a header with a line break is not sent", async (context) => {
  const { sockets, ask } = await linkToCounter(context);
  await expect(ask({ headers: { a: "b\r\nc: d" } })).rejects.toThrow("not printable");
  expect(sockets).toEqual([]);
});

test("over TLS a body goes there and back, also on a second connection", async (context) => {
  const { pem } = await (await TestCa.make()).server({ hosts: ["127.0.0.1"] });
  const options = tlsOptionsOf(parseServerBundle(pem, "server"));
  const server = createSecureServer(options, (request, response) => void request.pipe(response));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  const link = new HttpLink({ host: `127.0.0.1:${port}`, isSecure: true });
  const trusted = tls.getCACertificates();
  context.onTestFinished(() => {
    tls.setDefaultCACertificates(trusted);
    link.close();
    server.close();
  });
  tls.setDefaultCACertificates([options.ca].flat());
  for (const body of [largeBody(600_000).whole, Buffer.from("frame")]) {
    const answer = await link.send({ method: "PUT", path: "/", headers: {}, body });
    expect(answer.body.equals(body)).toBe(true);
    server.closeAllConnections();
  }
});
