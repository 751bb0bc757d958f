/** Keys of other types than the one that `planted-secrets.test.ts` plants. */
import { generateKeyPairSync } from "node:crypto";
import { expect, test } from "vitest";
import { withoutKeys } from "../../src/api/secrets.ts";

const keys = {
  "P-256": generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey,
  RSA: generateKeyPairSync("rsa", { modulusLength: 1024 }).privateKey,
};

test.each([
  ["P-256", "pkcs8"],
  ["P-256", "sec1"],
  ["RSA", "pkcs8"],
  ["RSA", "pkcs1"],
] as const)("a key of %s in %s is masked without its BEGIN line", (name, type) => {
  const key = keys[name].export({ type, format: "der" }).toString("base64");
  expect(withoutKeys(`cannot read ${key}: no such file`)).toBe("cannot read ***: no such file");
});
