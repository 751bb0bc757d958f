/** What lockd uses of Azure's SDK. The build bundles this file on its own. */
export { ContainerClient, newPipeline, StorageSharedKeyCredential } from "@azure/storage-blob";
