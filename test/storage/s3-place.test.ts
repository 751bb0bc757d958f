/** What a URL and the settings say about a bucket. Nothing here sends a request. */
import { describe, expect, it, vi } from "vitest";
import type { BlobSettings } from "../../src/storage/blobs/blob-settings.ts";
import { renewedKeys, type S3Key, s3Keys } from "../../src/storage/blobs/s3-keys.ts";
import { type S3Place, s3Place } from "../../src/storage/blobs/s3-place.ts";
import { parseStoreUrl, type S3Url } from "../../src/storage/store-url.ts";

function placeOf(url: string, settings: BlobSettings = {}): S3Place {
  return s3Place(parseStoreUrl(url) as S3Url, { env: {}, ...settings });
}

describe("the place of a bucket", () => {
  it.for([
    ["s3://127.0.0.1:9000/b/p", "127.0.0.1:9000/b"],
    ["s3://[::1]:9000/b", "[::1]:9000/b"],
    ["s3://s3.example:443/b", "s3.example/b"],
    ["s3://s3.example/b?path-style=0", "b.s3.example"],
    ["aws://b/p?region=eu-north-1", "b.s3.eu-north-1.amazonaws.com"],
    ["aws://b.c?region=eu-north-1", "s3.eu-north-1.amazonaws.com/b.c"],
    ["aws://b?region=cn-north-1", "b.s3.cn-north-1.amazonaws.com.cn"],
    ["aws://b?region=r&endpoint=http://localhost:9000", "localhost:9000/b"],
  ] as const)("%s is at %s", ([url, expected]) => {
    const { host, bucketPath } = placeOf(url);
    expect(host + bucketPath).toBe(expected);
  });

  it.for([
    ["aws://b", "name the bucket's region"],
    ["aws://b?region=a/b", "is not a region"],
    ["s3://host:port/b", "a host, or host:port"],
    ["aws://b?region=r&endpoint=http://me:hidden@host", "aws://b: the endpoint must be"],
    ["s3://127.0.0.1/b?path-style=0", "leave out path-style"],
  ] as const)("refuses %s", ([url, why]) => {
    expect(() => placeOf(url)).toThrow(why);
  });

  it("takes the region from the flag, the environment, the URL or the host", () => {
    const env = { AWS_REGION: "env", AWS_DEFAULT_REGION: "default" };
    expect(placeOf("aws://b?region=url", { env, awsRegion: "flag" }).region).toBe("flag");
    expect(placeOf("aws://b?region=url", { env }).region).toBe("env");
    expect(placeOf("s3://s3.example/b", { env }).region).toBeUndefined();
    expect(placeOf("s3://s3.eu-west-1.amazonaws.com/b").region).toBe("eu-west-1");
  });

  it("words the condition for the provider, and names the KMS key", () => {
    const headers = (url: string, settings?: BlobSettings) => placeOf(url, settings).createHeaders;
    expect(headers("s3://oss-r.aliyuncs.com/b")).toEqual({ "x-oss-forbid-overwrite": "true" });
    const keys = { awsKmsKeyId: "aws", s3KmsKeyId: "s3" };
    const withKey = (keyId: string) => ({
      "if-none-match": "*",
      "x-amz-server-side-encryption": "aws:kms",
      "x-amz-server-side-encryption-aws-kms-key-id": keyId,
    });
    expect(headers("aws://b?region=r", keys)).toEqual(withKey("aws"));
    expect(headers("s3://s3.example/b", keys)).toEqual(withKey("s3"));
    expect(headers("s3://s3.example/b?kms-key-id=url", keys)).toEqual(withKey("url"));
  });
});

describe("credentials", () => {
  const place = placeOf("s3://s3.example/b");

  it("of s3:// never come from AWS variables, and come in pairs", async () => {
    const ofAws = { AWS_ACCESS_KEY_ID: "a", AWS_SECRET_ACCESS_KEY: "b" };
    expect((await s3Keys(place, { env: ofAws })).source).toBe("anonymous");
    await expect(s3Keys(place, { env: { LOCKD_S3_SECRET_ACCESS_KEY: "b" } })).rejects.toThrow(
      "credentials incomplete: set both LOCKD_S3_ACCESS_KEY_ID and LOCKD_S3_SECRET_ACCESS_KEY",
    );
  });

  it("are renewed ahead of time, and waited for only when they have run out", async (context) => {
    vi.useFakeTimers({ now: 0, toFake: ["Date"] });
    context.onTestFinished(() => void vi.useRealTimers());
    const keyUntil = (minutes: number): S3Key => ({
      accessKeyId: String(minutes),
      secretAccessKey: "secret",
      expiration: new Date(minutes * 60_000),
    });
    const fetchKey = vi.fn<() => Promise<S3Key>>().mockRejectedValue(new Error("no role"));
    const keys = renewedKeys(keyUntil(60), fetchKey);
    const idAt = async (minutes: number): Promise<string | undefined> => {
      vi.setSystemTime(minutes * 60_000);
      return (await keys.current())?.accessKeyId;
    };
    expect([await idAt(50), await idAt(57), await idAt(57)]).toEqual(["60", "60", "60"]);
    expect(fetchKey).toHaveBeenCalledTimes(1);
    await expect(idAt(61)).rejects.toThrow("could not be renewed: no role");
    fetchKey.mockResolvedValue(keyUntil(120));
    expect(await idAt(62)).toBe("120");
  });
});
