import { MemoryBlobs } from "../../src/storage/blobs/memory-blobs.ts";
import { blobsAt, ownS3 } from "../support/test-blobs.ts";
import { describeBlobs } from "./blob-suite.ts";

describeBlobs("memory", () => new MemoryBlobs(Date.now));

describeBlobs("s3:// on the tests' own server, in pages of two", async (context) => {
  const s3 = await ownS3(context);
  s3.pageSize = 2;
  return blobsAt(s3.url("a b/ä+&(c)"), { env: s3.env });
});
