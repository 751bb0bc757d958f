import { randomUUID } from "node:crypto";
import type { TestContext } from "vitest";
import { azurite } from "./services.ts";

const hourMs = 3_600_000;

/** A container of Azurite that does not exist yet, with each kind of credentials for it. */
export async function azureContainer(context: Pick<TestContext, "skip">, prefix = "store") {
  const { endpoint, account, key } = await azurite(context);
  const sdk = await import("@azure/storage-blob");
  const credential = new sdk.StorageSharedKeyCredential(account, key);
  const containerName = `lockd-${randomUUID()}`;
  const pipeline = sdk.newPipeline(credential);
  // Azurite refuses the SDK's own version of the API.
  pipeline.factories.push({
    create: (next) => ({
      sendRequest(request) {
        request.headers.set("x-ms-version", "2023-11-03");
        return next.sendRequest(request);
      },
    }),
  });
  return {
    url: `azure://${account}/${containerName}/${prefix}?endpoint=${endpoint}`,
    client: new sdk.ContainerClient(`${endpoint}/${containerName}`, pipeline),
    keyEnv: { LOCKD_AZURE_ACCOUNT_KEY: key },
    token(rights: string, leftMs = hourMs): string {
      const permissions = sdk.ContainerSASPermissions.parse(rights);
      const values = { containerName, permissions, expiresOn: new Date(Date.now() + leftMs) };
      return sdk.generateBlobSASQueryParameters(values, credential).toString();
    },
  };
}
