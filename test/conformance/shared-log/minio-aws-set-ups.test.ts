import { describeLocalStore } from "./shared-store-suite.ts";

await describeLocalStore("MinIO as aws://", "inline");
