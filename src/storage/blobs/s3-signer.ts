/**
 * AWS Signature Version 4, for the headers of an S3 request. The SDK's signer takes more than twice
 * as long, which is a seventh of an owner's work for a frame. A test compares the two.
 */
import { createHmac, createSecretKey, hash, type KeyObject } from "node:crypto";
import type { LinkRequest } from "./http-link.ts";
import type { S3Key } from "./s3-keys.ts";

const algorithm = "AWS4-HMAC-SHA256";

export class S3Signer {
  /** Deriving it takes four HMACs, and it serves for a day. */
  #derived: { readonly from: S3Key; readonly scope: string; readonly key: KeyObject } | undefined;

  /**
   * The request's headers with the signature. Their names must be in lower case and the query
   * sorted. A body that is not in memory goes unsigned.
   */
  sign(
    { method, path, headers, body = new Uint8Array() }: LinkRequest,
    { key, region, now }: { readonly key: S3Key; readonly region: string; readonly now: Date },
  ): Record<string, string> {
    const stamp = now.toISOString().replace(/[-:]|\.\d+/g, "");
    const scope = `${stamp.slice(0, 8)}/${region}/s3/aws4_request`;
    const payload = body instanceof Uint8Array ? hash("sha256", body) : "UNSIGNED-PAYLOAD";
    const signed: Record<string, string> = {
      ...headers,
      "x-amz-content-sha256": payload,
      "x-amz-date": stamp,
    };
    if (key.sessionToken) signed["x-amz-security-token"] = key.sessionToken;
    const names = Object.keys(signed).sort();
    const lines = names.map((name) => `${name}:${signed[name]?.trim().replace(/\s+/g, " ")}\n`);
    const [resource, query = ""] = path.split("?");
    const list = names.join(";");
    const canonical = [method, resource, query, lines.join(""), list, payload].join("\n");
    const signature = createHmac("sha256", this.#keyFor(key, scope))
      .update([algorithm, stamp, scope, hash("sha256", canonical)].join("\n"))
      .digest("hex");
    const terms = `Credential=${key.accessKeyId}/${scope}, SignedHeaders=${list}`;
    signed.authorization = `${algorithm} ${terms}, Signature=${signature}`;
    return signed;
  }

  #keyFor(from: S3Key, scope: string): KeyObject {
    if (this.#derived?.from !== from || this.#derived.scope !== scope) {
      let bytes = Buffer.from(`AWS4${from.secretAccessKey}`);
      for (const part of scope.split("/"))
        bytes = createHmac("sha256", bytes).update(part).digest();
      this.#derived = { from, scope, key: createSecretKey(bytes) };
    }
    return this.#derived.key;
  }
}
