import { ownAzure } from "../support/azure-server.ts";
import { MemoryBlobs } from "../support/memory-blobs.ts";
import { realBucket } from "../support/services.ts";
import { blobsAt, ownDirectory, ownS3 } from "../support/test-blobs.ts";
import { describeBlobs } from "./blob-suite.ts";
import { describeGateway } from "./gateway-suite.ts";

describeBlobs("memory", () => new MemoryBlobs(Date.now));

describeBlobs("s3:// on the tests' own server, in pages of two", async (context) => {
  const s3 = await ownS3(context);
  s3.pageSize = 2;
  return blobsAt(s3.url("a b/ä+&(c)"), { env: s3.env });
});

describeGateway("s3:// on the tests' own server", async (context) => {
  const s3 = await ownS3(context);
  return { url: s3.url(), env: s3.env };
});

describeGateway("azure:// on the tests' own server", async (context) => {
  const { url } = await ownAzure(context);
  return { url, env: { AZURE_SAS_TOKEN: "sig=test" } };
});

// Ceph needs a quarter of a minute to start.
for (const service of process.env.TEST_CEPH ? (["minio", "ceph"] as const) : (["minio"] as const)) {
  describeBlobs(service, async (context) => {
    const { url, env } = await realBucket(service, context);
    return blobsAt(url.replace("/store?", "/a b/ä+&(c)?"), { env });
  });
  describeGateway(service, async (context) => {
    const { url, env } = await realBucket(service, context);
    return { url, env };
  });
}

describeBlobs("a shared directory", (context) => blobsAt(`disk://${ownDirectory(context)}/a`, {}));
