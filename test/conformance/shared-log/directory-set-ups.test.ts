import { describeLocalStore } from "./shared-store-suite.ts";

await describeLocalStore("a shared directory", "over HTTP", "inline");
