import { describeLocalStore } from "./shared-store-suite.ts";

await describeLocalStore("Azurite with a key", "over HTTP");
