import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import type { TestContext } from "vitest";
import type { Blobs, ListedBlob } from "../../src/features/shared-log/storage/blobs/blobs.ts";
import { openBlobs } from "../../src/features/shared-log/storage/blobs/open-blobs.ts";
import type { BlobSettings } from "../../src/ports/blob-settings.ts";
import { type LogUrl, parseStoreUrl } from "../../src/storage/store-url.ts";
import { S3Server } from "./s3-server.ts";

export async function blobsAt(url: string, settings: BlobSettings): Promise<Blobs> {
  return openBlobs(parseStoreUrl(url) as LogUrl, settings);
}

/** An S3 server that ends with the test. */
export async function ownS3(context: Pick<TestContext, "onTestFinished">): Promise<S3Server> {
  const s3 = await S3Server.start();
  context.onTestFinished(() => s3.stop());
  return s3;
}

/** A directory that ends with the test. */
export function ownDirectory(context: Pick<TestContext, "onTestFinished">): string {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-shared-"));
  context.onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

/** All pages of a listing. */
export async function listed(blobs: Blobs, prefix: string, after?: string): Promise<ListedBlob[]> {
  const all: ListedBlob[] = [];
  let next: string | undefined;
  do {
    const page = await blobs.list(prefix, next, undefined, after);
    all.push(...page.blobs);
    next = page.next;
  } while (next !== undefined);
  return all;
}
