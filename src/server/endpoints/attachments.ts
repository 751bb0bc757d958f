/** Upload and download endpoints; list and delete are derived from the operation table. */
import type { AttachmentInfo } from "../../api/attachments.ts";
import { attachmentCalls } from "../../api/operations/attachments.ts";
import type { Exchange } from "../http/exchange.ts";
import { stateBody } from "../http/request-body.ts";
import { discardBody } from "../http/request-chunks.ts";
import { sendBody } from "../http/response-streams.ts";
import { jsonOf, readHead, routesOf } from "./from-table.ts";

async function upload(exchange: Exchange): Promise<void> {
  const body = await stateBody(exchange);
  const head = readHead(attachmentCalls.attach, exchange);
  const request = { ...head, contentType: head.contentType || exchange.header("content-type") };
  const lockd = exchange.lockdFor(attachmentCalls.attach, request);
  const result = await lockd.attachments.attach(request, body, exchange);
  // A no-op leaves the body unread; drain it so that the connection can be reused.
  discardBody(exchange.request);
  const { attachment, noop, version, fencingToken } = result;
  const headers = ["X-Attachment-ID", attachment.id];
  if (version > 0) headers.push("X-Key-Version", String(version));
  if (!noop) headers.push("X-Fencing-Token", String(fencingToken));
  exchange.json(200, jsonOf(attachmentCalls.attach, result), headers);
}

async function download(exchange: Exchange): Promise<void> {
  exchange.request.resume();
  const request = readHead(attachmentCalls.retrieve, exchange);
  const { attachments } = exchange.lockdFor(attachmentCalls.retrieve, request);
  const { attachment, body } = await attachments.retrieve(request, exchange);
  await sendBody(exchange, body, attachment.size, infoHeaders(attachment));
}

function infoHeaders(info: AttachmentInfo): string[] {
  const headers = Object.entries({
    "Content-Type": info.contentType === "" ? "application/octet-stream" : info.contentType,
    // A stored page or image may contain a script, which must not run under this origin.
    "Content-Security-Policy": "sandbox",
    "X-Content-Type-Options": "nosniff",
    "X-Attachment-ID": info.id,
    "X-Attachment-Created-At": String(info.createdAtUnix),
    "X-Attachment-Updated-At": String(info.updatedAtUnix),
  }).flat();
  const name = headerBytes(info.name);
  // Never send an empty header, which a name of only control characters would give.
  if (name.trim() !== "") headers.push("X-Attachment-Name", name);
  if (info.size > 0) headers.push("X-Attachment-Size", String(info.size));
  if (info.sha256 !== undefined) headers.push("X-Attachment-SHA256", info.sha256);
  return headers;
}

/** A header is written as Latin-1: one character for each byte of the name's UTF-8. */
function headerBytes(name: string): string {
  return Buffer.from(name.replace(/\p{Cc}/gu, " ")).toString("latin1");
}

export const attachmentRoutes = routesOf(attachmentCalls, [
  { operation: attachmentCalls.attach, run: upload },
  { operation: attachmentCalls.retrieve, run: download },
]);
