import { expect, test } from "vitest";
import { configJson } from "../../../src/cli/serve/settings.ts";
import { commandBlobSettings } from "../../../src/cli/store/blob-settings.ts";
import { withoutSecrets, withoutToken } from "../../../src/platform/text.ts";

const read = (values: Readonly<Record<string, unknown>>, env = {}) =>
  commandBlobSettings({ path: undefined, values }, env);

test("a generated config file leaves the retry defaults to the kind of store", () => {
  expect(read(configJson({})).retry).toStrictEqual({ multiplier: 2 });
});

test("the environment goes before the file", () => {
  const file = { "s3-sse": "kms", "aws-region": "a", "storage-retry-max-delay": "2s" };
  expect(read(file, { LOCKD_AWS_REGION: "b", LOCKD_STORAGE_RETRY_ATTEMPTS: "1" })).toMatchObject({
    s3Sse: "aws:kms",
    awsRegion: "b",
    retry: { attempts: 1, maxDelayMs: 2_000 },
  });
});

test("of a SAS token and its file, the one from the stronger source counts", () => {
  const file = (values: Record<string, string>, env: object) => read(values, env).azureSasTokenFile;
  const inEnv = { LOCKD_AZURE_SAS_TOKEN: "sig=1" };
  expect(file({ "azure-sas-token-file": "~/sas" }, { HOME: "/home/a" })).toBe("/home/a/sas");
  expect(file({ "azure-sas-token-file": "/sas" }, inEnv)).toBeUndefined();
  expect(file({}, { ...inEnv, LOCKD_AZURE_SAS_TOKEN_FILE: "/sas" })).toBe("/sas");
});

test.for([
  { "s3-sse": "yes" },
  { "s3-encrypt-buffer-budget": "much" },
  { "storage-retry-attempts": 0 },
  { "storage-retry-multiplier": 0.5 },
  { "storage-retry-max-delay": "1s", "storage-retry-base-delay": "2s" },
])("%j is refused by name", (values) => {
  expect(() => read(values)).toThrow(Object.keys(values)[0]);
});

test.for([
  ["azure://a/c?sas=sv=1&sig=x%2By&endpoint=http://h", "azure://a/c?sas=***&endpoint=http://h"],
  ["azure://a/c?sas=sv%3D1%26sig%3Dx", "azure://a/c?sas=***"],
  ["https://a.blob.test/?sv=1&sig=x&sp=r", "https://a.blob.test/?sv=1&sig=***&sp=r"],
  ["s3://id:se/cret@host/bucket?insecure=1", "s3://***@host/bucket?insecure=1"],
  ["disk:///home/a@b/store", "disk:///home/a@b/store"],
] as const)("%s is shown as %s", ([given, shown]) => {
  expect(withoutSecrets(given)).toBe(shown);
});

test("a URL without its token keeps its endpoint", () => {
  expect(withoutToken("azure://a/c?sas=sv=1&sig=x&endpoint=http://h")).toBe(
    "azure://a/c?endpoint=http://h",
  );
});
