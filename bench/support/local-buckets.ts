/** MinIO and Azurite on loopback, where `scripts/service.sh` has installed them. */
import { azureContainer } from "../../test/support/azure-container.ts";
import { realBucket } from "../../test/support/services.ts";

class Missing extends Error {}

function skip(why?: unknown): never {
  throw new Missing(String(why));
}

const services = {
  minio: () => realBucket("minio", { skip }),
  azurite: async () => {
    const { url, keyEnv } = await azureContainer({ skip });
    return { url, env: keyEnv };
  },
};

/** Yields a new store on each service, and puts its credentials into the environment. */
export async function* localBuckets(only?: string): AsyncGenerator<{ name: string; url: string }> {
  for (const [name, start] of Object.entries(services)) {
    if ((only ?? name) !== name) continue;
    try {
      const { url, env } = await start();
      Object.assign(process.env, env);
      yield { name, url };
    } catch (error) {
      if (!(error instanceof Missing)) throw error;
      console.log(`${name}: not measured, ${error.message}`);
    }
  }
}
