import { describeLocalStore } from "./shared-store-suite.ts";

await describeLocalStore("PostgreSQL behind PgBouncer", "over WebSocket");
