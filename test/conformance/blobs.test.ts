import { MemoryBlobs } from "../support/memory-blobs.ts";
import { realBucket } from "../support/services.ts";
import { blobsAt, ownDirectory, ownS3 } from "../support/test-blobs.ts";
import { describeBlobs } from "./blob-suite.ts";

describeBlobs("memory", () => new MemoryBlobs(Date.now));

describeBlobs("s3:// on the tests' own server, in pages of two", async (context) => {
  const s3 = await ownS3(context);
  s3.pageSize = 2;
  return blobsAt(s3.url("a b/ä+&(c)"), { env: s3.env });
});

// Ceph needs a quarter of a minute to start.
for (const service of process.env.TEST_CEPH ? (["minio", "ceph"] as const) : (["minio"] as const)) {
  describeBlobs(service, async (context) => {
    const { url, env } = await realBucket(service, context);
    return blobsAt(url.replace("/store?", "/a b/ä+&(c)?"), { env });
  });
}

describeBlobs("a shared directory", (context) => blobsAt(`disk://${ownDirectory(context)}/a`, {}));
