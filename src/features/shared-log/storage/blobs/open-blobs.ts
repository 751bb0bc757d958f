import type { BlobSettings } from "../../../../ports/blob-settings.ts";
import type { LogUrl } from "../../../../storage/store-url.ts";
import type { Blobs } from "./blobs.ts";

/**
 * The adapter for a URL, loaded when used. It sends no request yet.
 * @throws invalid_store, also for missing credentials
 */
export async function openBlobs(url: LogUrl, settings: BlobSettings): Promise<Blobs> {
  switch (url.kind) {
    case "s3":
    case "aws":
      return (await import("./s3-blobs.ts")).openS3Blobs(url, settings);

    case "azure":
      return (await import("./azure-blobs.ts")).openAzureBlobs(url, settings);

    case "postgres":
      return (await import("./postgres-blobs.ts")).openPostgresBlobs(url, settings);

    case "disk":
      return (await import("../log-directory.ts")).directoryBlobs(url.directory);
  }
}
