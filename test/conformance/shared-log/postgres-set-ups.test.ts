import { describeLocalStore } from "./shared-store-suite.ts";

await describeLocalStore("PostgreSQL", "over HTTP", "inline");
