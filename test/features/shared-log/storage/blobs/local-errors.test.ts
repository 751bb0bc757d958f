/** What fails in this process is no outage of the bucket, so the log does not retry it. */
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import path from "node:path";
import { expect, type TestContext, test } from "vitest";
import type {
  Blobs,
  LargeBody,
} from "../../../../../src/features/shared-log/storage/blobs/blobs.ts";
import { parseStoreUrl } from "../../../../../src/storage/store-url.ts";
import { blobsAt, ownDirectory } from "../../../../support/test-blobs.ts";

/** Reads each request whole, and answers none. */
async function service(context: TestContext): Promise<string> {
  const server = createServer((request) => request.resume()).listen(0, "127.0.0.1");
  await once(server, "listening");
  context.onTestFinished(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

async function onS3(context: TestContext, bucket = "bucket", token = "token"): Promise<Blobs> {
  const file = path.join(ownDirectory(context), "credentials");
  const keys = `aws_access_key_id=id\naws_secret_access_key=hush\naws_session_token=${token}`;
  writeFileSync(file, `[own]\n${keys}\n`);
  const env = {
    AWS_PROFILE: "own",
    AWS_CONFIG_FILE: "/dev/null",
    AWS_SHARED_CREDENTIALS_FILE: file,
  };
  return blobsAt(`aws://${bucket}?region=r&endpoint=${await service(context)}`, { env });
}

async function onAzure(context: TestContext): Promise<Blobs> {
  const url = `azure://acc/box?endpoint=${await service(context)}/acc`;
  return blobsAt(url, { env: { AZURE_STORAGE_KEY: "hush" } });
}

async function expectNotSent(call: Promise<unknown>): Promise<void> {
  const message = expect.stringMatching(/^(?!.*hush).*: the request could not be made: \S/);
  await expect(call).rejects.toMatchObject({ kind: "failed", message });
}

test.each([
  "aws://locks--use1-az4--x-s3/p",
  "aws://point--use1-az4--xa-s3",
  "s3://127.0.0.1:1/locks--use1-az4--x-s3",
])("%s is refused by its name", (url) => {
  expect(() => parseStoreUrl(url)).toThrow("directory buckets (S3 Express) are not supported");
});

test.for([
  ["the SDK refuses the bucket's name", "arn:aws:s3", "token"],
  ["Node.js refuses a header", "bucket", "hush\u0001"],
] as const)("S3: %s", async ([, bucket, token], context) => {
  const blobs = await onS3(context, bucket, token);
  await expectNotSent(blobs.create("log/1", Buffer.from("x")));
  await expectNotSent(blobs.get("log/1"));
  await expectNotSent(blobs.list("log/"));
  await expectNotSent(blobs.delete(["log/1"]));
});

test("Azure: the SDK refuses a request", async (context) => {
  await expectNotSent((await onAzure(context)).get("log/1", { from: 0, length: -1 }));
});

test.for([onS3, onAzure])("a body that cannot be read: %o", async (open, context) => {
  async function* breaking(): AsyncGenerator<Uint8Array> {
    yield Buffer.alloc(10);
    throw new Error("the source broke");
  }
  const body: LargeBody = { size: 20, open: breaking };
  await expect((await open(context)).create("content/1", body)).rejects.toThrow("source broke");
});
