import { expect, test } from "vitest";
import { leaseInput } from "../../../src/cli/lease/lease-input.ts";
import { shellLine } from "../../../src/cli/output/suggestions.ts";
import { parseStoreUrl } from "../../../src/storage/store-url.ts";

test("a suggested command quotes values, and leaves the names of flags readable", () => {
  expect(shellLine(["set", "/a=$(id)", "--data=it's", ""])).toBe(
    "set '/a=$(id)' --data='it'\\''s' ''",
  );
});

test.each(["two\nlines", "https://user:secret@host/", "x".repeat(400)])(
  "data that a message would alter is left out of its command: %#",
  (data) => {
    const options = { env: {}, txn: "required", words: ["update", `--data=${data}`] } as const;
    expect(() => leaseInput({ key: "k" }, undefined, options)).toThrow(
      /lockd run k -- lockd update \.\.\.$/,
    );
  },
);

test.each([
  ["http://host:9000/bucket", "write 's3://host:9000/bucket?insecure=1'"],
  ["https://user:secret@host/bucket/p", "write s3://host/bucket/p"],
  ["https://shop.blob.core.windows.net/locks?sig=secret", "write azure://shop/locks"],
  ["https://locks.s3.eu-north-1.amazonaws.com/p", "write aws://bucket/prefix"],
  ["https://host:9341", "with --server"],
  ["/var/my locks", "write 'disk:///var/my locks'"],
  ["file:///var/locks", "write disk:///var/locks"],
  ["redis://host/0", "s3://host/bucket"],
])("the store %s gets the advice: %s", (url, advice) => {
  expect(() => parseStoreUrl(url)).toThrow(advice);
  expect(() => parseStoreUrl(url)).not.toThrow("secret");
});
