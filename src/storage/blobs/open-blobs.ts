import { failure } from "../../api/errors.ts";
import type { LogUrl } from "../store-url.ts";
import type { BlobSettings } from "./blob-settings.ts";
import type { Blobs } from "./blobs.ts";

/**
 * The adapter for a URL, loaded when used. It sends no request yet.
 * @throws invalid_store, also for missing credentials
 */
export async function openBlobs(url: LogUrl, settings: BlobSettings): Promise<Blobs> {
  switch (url.kind) {
    case "s3":
    case "aws":
      throw failure("invalid_store", "S3 is not in this version of lockd yet");

    case "azure":
      return (await import("./azure-blobs.ts")).openAzureBlobs(url, settings);

    case "disk":
      return (await import("../disk/log-directory.ts")).directoryBlobs(url.directory);
  }
}
