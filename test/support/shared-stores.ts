/** The stores that several machines can share, on real services at loopback addresses. */
import { randomUUID } from "node:crypto";
import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import type { TestContext } from "vitest";
import { commandBlobSettings } from "../../src/cli/store/blob-settings.ts";
import type { Blobs } from "../../src/features/shared-log/storage/blobs/blobs.ts";
import type { BlobSettings } from "../../src/ports/blob-settings.ts";
import { azureContainer } from "./azure-container.ts";
import { freshDatabase, sharedPostgres } from "./postgres.ts";
import { realBucket } from "./services.ts";
import { blobsAt } from "./test-blobs.ts";

/** What a user would set: `LOCKD_STORE`, and the variables with the credentials. */
export interface SharedStore {
  readonly url: string;
  readonly env: Readonly<Record<string, string>>;
}

/** `skip` is called with the reason if a service is not installed. */
type Open = (context: Pick<TestContext, "skip">) => Promise<SharedStore>;

const dayMs = 24 * 3_600_000;

/** Each call gives a store in a new place, which is gone after the test run. */
export const sharedStores = {
  "MinIO as s3://": (context) => realBucket("minio", context),
  "MinIO as aws://": async (context) => {
    const { url, env } = await realBucket("minio", context);
    const { host, pathname } = new URL(url);
    return {
      url: `aws:/${pathname}?endpoint=http://${host}`,
      env: {
        AWS_REGION: "us-east-1",
        AWS_ACCESS_KEY_ID: env.LOCKD_S3_ACCESS_KEY_ID ?? "",
        AWS_SECRET_ACCESS_KEY: env.LOCKD_S3_SECRET_ACCESS_KEY ?? "",
        AWS_EC2_METADATA_DISABLED: "true",
      },
    };
  },
  "Azurite with a key": async (context) => {
    const { url, keyEnv } = await azureContainer(context);
    return { url, env: keyEnv };
  },
  "Azurite with a SAS": async (context) => {
    const { url, client, token } = await azureContainer(context);
    await client.create();
    return { url, env: { LOCKD_AZURE_SAS_TOKEN: token("rwdl", dayMs) } };
  },
  PostgreSQL: async (context) => {
    const { bareUrl, env } = await freshDatabase(context);
    return { url: bareUrl, env };
  },
  "PostgreSQL behind PgBouncer": async (context) => {
    const pooler = await (await sharedPostgres(context)).pooler(context);
    const { bareUrl, env } = (await freshDatabase(context)).at(pooler.port);
    return { url: bareUrl, env };
  },
  "a shared directory": async () => ({ url: `disk://${temporaryDirectory()}?shared=1`, env: {} }),
} satisfies Record<string, Open>;

/** A store of its own below another one's prefix, with the same credentials. */
export function storeBelow({ url, env }: SharedStore, name: string = randomUUID()): SharedStore {
  if (/^postgres/i.test(url)) {
    const [place, query] = url.split("?");
    const options = new URLSearchParams(query);
    options.set("prefix", `${options.get("prefix") ?? ""}/${name}`);
    return { url: `${place}?${options}`, env };
  }
  return { url: url.replace(/\/*(?=\?|$)/, `/${name}`), env };
}

/** What a command would make of these variables. */
export function settingsIn(env: SharedStore["env"]): BlobSettings {
  return commandBlobSettings({ path: undefined, values: {} }, env);
}

/** The objects of a store, below its log. */
export function blobsOf({ url, env }: SharedStore): Promise<Blobs> {
  return blobsAt(url, settingsIn(env));
}

/** Lies among the run's caches, which are removed at its end (`caches.ts`). */
export function temporaryDirectory(): string {
  return mkdtempSync(path.join(process.env.XDG_CACHE_HOME ?? tmpdir(), "lockd-test-"));
}
