import { describeLocalStore } from "./shared-store-suite.ts";

await describeLocalStore("MinIO as s3://", "over HTTP");
