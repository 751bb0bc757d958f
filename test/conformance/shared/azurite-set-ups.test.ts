import { describeLocalStore } from "./shared-store-suite.ts";

await describeLocalStore("Azurite with a key");
await describeLocalStore("Azurite with a SAS", "first");
