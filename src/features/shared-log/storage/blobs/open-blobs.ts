import type { BlobSettings } from "../../../../ports/blob-settings.ts";
import type { LogUrl } from "../../../../storage/store-url.ts";
import type { Channels } from "../log/log-ports.ts";
import type { Blobs } from "./blobs.ts";
import type { PostgresBlobs } from "./postgres-blobs.ts";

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

/** The channels that send through the connections of `blobs`; undefined if it has none. */
export async function openChannels(
  url: LogUrl,
  settings: BlobSettings,
  blobs: Blobs,
): Promise<Channels | undefined> {
  if (url.kind !== "postgres" || !("select" in blobs)) return undefined;
  const { PostgresChannels } = await import("./postgres-channels.ts");
  return new PostgresChannels(url, settings, blobs as PostgresBlobs);
}
