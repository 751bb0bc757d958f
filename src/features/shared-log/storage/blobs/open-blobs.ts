import { failure } from "../../../../api/errors.ts";
import { reasonOf } from "../../../../api/usage-error.ts";
import type { BlobSettings } from "../../../../ports/blob-settings.ts";
import { type LogUrl, type PostgresUrl, storeLabel } from "../../../../storage/store-url.ts";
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
      await checkConnection(url, settings);
      return new (await import("./postgres-blobs.ts")).PostgresBlobs(url, settings);

    case "disk":
      return (await import("../log-directory.ts")).directoryBlobs(url.directory);
  }
}

/** A wrong variable or file of the connection is the user's mistake, and no outage. */
async function checkConnection(url: PostgresUrl, { env }: BlobSettings): Promise<void> {
  const { Connector } = await import("../../../sql/platform/connector.ts");
  try {
    new Connector(url.connection, env ?? process.env);
  } catch (error) {
    throw failure("invalid_store", `${storeLabel(url.connection)}: ${reasonOf(error)}`);
  }
}
