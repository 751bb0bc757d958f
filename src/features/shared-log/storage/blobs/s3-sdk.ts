/** What lockd uses of the AWS SDK. The build bundles this file by itself. */
export {
  DeleteObjectCommand,
  DeleteObjectsCommand,
  GetBucketLifecycleConfigurationCommand,
  GetBucketVersioningCommand,
  GetObjectCommand,
  ListObjectsV2Command,
  PutObjectCommand,
  S3Client,
} from "@aws-sdk/client-s3";
export { defaultProvider } from "@aws-sdk/credential-provider-node";
export { loadSharedConfigFiles } from "@smithy/core/config";
export { NodeHttpHandler } from "@smithy/node-http-handler";
