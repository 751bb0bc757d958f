/** Services that lockd refuses, or warns of, by their names. */
import { expect, test } from "vitest";
import { parseStoreUrl } from "../../src/storage/store-url.ts";

test.for([
  "gs://bucket/prefix",
  "GCS://bucket?hush=1",
  "https://storage.googleapis.com/bucket",
  "s3://storage.googleapis.com/bucket",
  "s3://Storage.GoogleAPIs.com.:443/bucket",
  "s3://bucket.storage.googleapis.com/bucket?path-style=0",
  "s3://storage.europe-west3.rep.googleapis.com/bucket",
  "s3://europe-west3-storage.googleapis.com/bucket",
  "s3://storage.cloud.google.com/bucket",
  "aws://bucket?region=auto&endpoint=https://storage.googleapis.com/",
])("%s is refused as Google Cloud Storage", (url) => {
  expect(() => parseStoreUrl(url)).toThrow("Google Cloud Storage is not supported");
  expect(() => parseStoreUrl(url)).not.toThrow("hush");
});

test.for([
  "s3://notgoogleapis.com/bucket",
  "s3://storage.googleapis.com.example.test/bucket",
  "s3://minio:9000/storage.googleapis.com",
])("%s is not taken for Google", (url) => {
  expect(parseStoreUrl(url).kind).toBe("s3");
});
