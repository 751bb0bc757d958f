/**
 * An S3 server with added latency, as a program. Prints the URL of a store in it.
 *
 * node bench/support/slow-s3.ts LATENCY_MS
 */
import { S3Server } from "../../test/support/s3-server.ts";

const s3 = await S3Server.start();
s3.latencyMs = Number(process.argv[2]);
console.log(s3.url());
