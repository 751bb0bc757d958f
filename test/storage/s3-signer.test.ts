/** Our signer against the AWS SDK's. */
import { createHash, createHmac, type Hash, type Hmac } from "node:crypto";
import { SignatureV4 } from "@smithy/signature-v4";
import { expect, test } from "vitest";
import type { S3Key } from "../../src/storage/blobs/s3-keys.ts";
import { s3Target } from "../../src/storage/blobs/s3-place.ts";
import { S3Signer } from "../../src/storage/blobs/s3-signer.ts";
import { largeBody } from "../conformance/blob-suite.ts";

class Sha256 {
  readonly #hash: Hash | Hmac;

  constructor(secret?: string | ArrayBuffer | ArrayBufferView) {
    this.#hash = secret ? createHmac("sha256", secret as Uint8Array) : createHash("sha256");
  }

  update(data: string | ArrayBuffer | ArrayBufferView): void {
    this.#hash.update(data as Uint8Array);
  }

  async digest(): Promise<Uint8Array> {
    return this.#hash.digest();
  }
}

const requests = [
  { method: "GET", name: "log/1", headers: { range: "bytes=0-9" } },
  { method: "GET", query: { prefix: "å b/", "list-type": "2", "continuation-token": "a+/=?&(*)" } },
  { method: "POST", query: { delete: "" }, body: Buffer.from("<Delete/>") },
  { method: "PUT", name: "log/2", headers: { "x-amz-meta": " a  b " }, body: Buffer.from("frame") },
  { method: "PUT", name: "content/a/0", headers: { "if-none-match": "*" }, body: largeBody(10) },
];

test("signs as the SDK does, while day, region and key change", async () => {
  const first: S3Key = { accessKeyId: "id", secretAccessKey: "secret" };
  const renewed: S3Key = { accessKeyId: "id", secretAccessKey: "other/+", sessionToken: "token==" };
  const signer = new S3Signer();
  for (const [key, region, time] of [
    [first, "us-east-1", "2026-12-31T23:59:59.999Z"],
    [first, "us-east-1", "2027-01-01T00:00:00.000Z"],
    [first, "eu-north-1", "2027-01-01T00:00:01.000Z"],
    [renewed, "eu-north-1", "2027-01-01T00:00:02.000Z"],
  ] as const) {
    const now = new Date(time);
    const options = { service: "s3", region, credentials: key, sha256: Sha256 };
    const theirs = new SignatureV4({ ...options, uriEscapePath: false });
    for (const { method, name, query = {}, body, ...more } of requests) {
      const headers = { host: "store:9000", ...more.headers } as Record<string, string>;
      const path = s3Target({ bucketPath: "/bucket", prefix: "å ?!/" }, name, query);
      const asked = { method, headers, body, protocol: "", hostname: "", query };
      const wanted = await theirs.sign(
        { ...asked, path: path.split("?")[0] ?? "" },
        { signingDate: now },
      );
      const signed = signer.sign({ method, path, headers, body }, { key, region, now });
      expect(signed).toEqual(wanted.headers);
    }
  }
});
