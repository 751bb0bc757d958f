/** What producers and consumers do over HTTP, as cheap as clients can be. */
import { expectOk, field } from "./cycles.ts";
import type { HttpConnection } from "./http-connection.ts";

const payload = "x".repeat(300);
const type = "Content-Type: multipart/related; boundary=bench\r\n";

export function enqueueBody(queue: string, text = payload): string {
  return (
    '--bench\r\nContent-Disposition: form-data; name="meta"\r\n' +
    "Content-Type: application/json\r\n\r\n" +
    `{"queue":"${queue}"}\r\n--bench\r\nContent-Disposition: form-data; name="payload"\r\n` +
    `Content-Type: text/plain\r\n\r\n${text}\r\n--bench--\r\n`
  );
}

export async function enqueue(connection: HttpConnection, queue: string): Promise<void> {
  expectOk(await connection.post("/v1/queue/enqueue", enqueueBody(queue), type));
}

/** The body of an ack for the first delivery in `text`. */
export function ackBody(queue: string, text: string): string {
  return (
    `{"queue":"${queue}","message_id":"${field(text, "message_id")}",` +
    `"lease_id":"${field(text, "lease_id")}",` +
    `"fencing_token":${field(text, "fencing_token")},` +
    `"meta_etag":"${field(text, "meta_etag")}"}`
  );
}

export async function takeAndAck(connection: HttpConnection, queue: string): Promise<void> {
  const ask = `{"queue":"${queue}","owner":"bench","wait_seconds":10}`;
  const { body: text } = expectOk(await connection.post("/v1/queue/dequeue", ask));
  expectOk(await connection.post("/v1/queue/ack", ackBody(queue, text)));
}
