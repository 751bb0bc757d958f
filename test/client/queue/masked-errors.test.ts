/** A job's error loses its secrets before it is stored, and nothing else. */
import { generateKeyPairSync, hash } from "node:crypto";
import { expect, test } from "vitest";
import { masked } from "../../../src/client/queue/error-details.ts";

test.each([
  `sha256 ${hash("sha256", "", "base64")} expected`,
  "request to https://api.example.com:443; user ada@example.org",
  "GET http://api:8080?u=1 gave 403 for ada@example.org",
  "PEM must start with -----BEGIN CERTIFICATE----- but does not",
  "UPDATE users SET password = $1",
])("a program's own text stays: %s", (text) => {
  expect(masked(text)).toBe(text);
});

test("a private key and a password are masked", () => {
  const { privateKey } = generateKeyPairSync("ed25519");
  const pem = privateKey.export({ type: "pkcs8", format: "pem" });
  expect(masked(`bad key ${pem}`)).toBe("bad key ***\n");
  expect(masked("host=db password=secret failed")).toBe("host=db password=*** failed");
});
