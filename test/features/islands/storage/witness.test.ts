import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, test } from "vitest";
import { openWitness, witnessUrl } from "../../../../src/features/islands/storage/open-witness.ts";
import { voterLocation } from "../../../../src/features/islands/storage/voter-location.ts";
import { openStore } from "../../../../src/storage/open.ts";
import { locationOf } from "../../../../src/storage/store-location.ts";
import { parseStoreUrl } from "../../../../src/storage/store-url.ts";
import { TestCa } from "../../../support/certificates.ts";

const settings = { env: {}, awsRegion: "eu-north-1", azureKey: "c2VjcmV0" };

test.each([
  ["disk://a b/100%25/", "disk:///a%20b/100%25"],
  ["s3://h:9000/b//p/?scheme=http", "s3://h:9000/b/p?insecure=true"],
  ["aws://b", "aws://b?region=eu-north-1"],
  ["aws://b/p?region=us-east-2&path-style=1", "aws://b/p?path-style=true&region=us-east-2"],
  ["aws://b?endpoint=http://h:1", "aws://b?endpoint=h:1&insecure=true&region=eu-north-1"],
  ["azure://acct/box/p", "azure://acct/box/p?endpoint=https://acct.blob.core.windows.net"],
])("%s is %s for every island", (text, url) => {
  expect(witnessUrl(text, settings)).toBe(url);
  const others = { ...settings, awsRegion: "ap-south-1", azureEndpoint: "https://other" };
  expect(witnessUrl(url, others)).toBe(url);
  expect(parseStoreUrl(url).kind).toBe(parseStoreUrl(text).kind);
});

test("a copy at a host that the environment chooses is another voter", async () => {
  const place = await locationOf("aws://b/p");
  const at = (AWS_ENDPOINT_URL: string) =>
    voterLocation(place, { ...settings, env: { AWS_ENDPOINT_URL, AWS_CONFIG_FILE: "/dev/null" } });
  expect(await at("")).toBe("aws|endpoint=|bucket=b|prefix=p");
  expect(await at("https://bucket.vpce-1.s3.eu-north-1.vpce.amazonaws.com")).toBe(await at(""));
  expect(await at("https://s3.cn-north-1.amazonaws.com.cn")).toBe(await at(""));
  expect(await at("https://s3-1.eu-west-1.elb.amazonaws.com")).not.toBe(await at(""));
  expect(await at("https://gateway/a")).not.toBe(await at("https://gateway/b"));
  expect(await at("http://h:1")).toBe("aws|endpoint=h:1|bucket=b|prefix=p");
});

test("a witness is not in memory, and its URL holds no token", () => {
  expect(() => witnessUrl("mem://", settings)).toThrow("must outlive the servers");
  expect(() => witnessUrl("azure://acct/box?sas=sig=secret", settings)).toThrow(
    /^(?!.*secret).*--azure-sas-token/,
  );
});

test.for(["", "?shared=true"])(
  "two islands write to one disk witness%s",
  async (option, context) => {
    const directory = mkdtempSync(path.join(tmpdir(), "lockd-witness-"));
    context.onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
    const open = async () => {
      const witness = await openWitness(`disk://${directory}/w${option}`, { settings });
      context.onTestFinished(() => witness.store.close());
      return witness;
    };
    const one = await open();
    const other = await open();
    const put = {
      kind: "put",
      name: "v",
      bytes: Buffer.from("1"),
      when: { kind: "absent" },
    } as const;
    expect((await one.store.apply([put])).kind).toBe("applied");
    expect((await other.store.apply([put])).kind).not.toBe("applied");
    expect([other.place, (await open()).place]).toEqual([one.place, one.place]);
  },
);

test("a store with encrypted data is no witness", async (context) => {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-witness-"));
  context.onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  const url = `disk://${directory}/store`;
  const bundle = `${directory}/server.pem`;
  writeFileSync(bundle, (await (await TestCa.make()).server()).pem);
  await (await openStore(url, { accessMode: "multi-process", encryption: { bundle } })).close();
  await expect(openWitness(url, { settings })).rejects.toThrow("name an empty place instead");
});
