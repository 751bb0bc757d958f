/** The doctor's findings about the storage keys of a store. */
import { rmSync } from "node:fs";
import { createServer } from "node:net";
import { beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { storeFindings } from "../../../../src/features/diagnostics/cli/doctor/store-findings.ts";
import { encryptionFindings } from "../../../../src/features/encryption/cli/encryption-findings.ts";
import {
  encodeMetadata,
  newMetadata,
} from "../../../../src/features/encryption/storage/encryption-metadata.ts";
import { keysFor } from "../../../../src/features/encryption/storage/find-keys.ts";
import type { EncryptionOptions } from "../../../../src/ports/encryption-options.ts";
import { openPersistentStore, openStore } from "../../../../src/storage/open.ts";
import { at, inspect, issue, useAuthPlace } from "../../../cli/auth/auth-sandbox.ts";

useAuthPlace();
beforeEach(async () => {
  for (const kind of ["ca", "server"]) await issue(kind);
});

const like = (...patterns: RegExp[]) => patterns.map((pattern) => expect.stringMatching(pattern));

describe("a store", () => {
  const url = () => `disk://${at("store")}`;
  const withKey = (): EncryptionOptions => ({ bundle: at("server.pem") });
  const open = async (encryption: EncryptionOptions) =>
    (await openStore(url(), { accessMode: "multi-process", encryption })).close();
  const found = async (options: EncryptionOptions) =>
    (await encryptionFindings(url(), options)).map(
      ({ level, text, fix }) => `${level} ${text} | ${fix}`,
    );

  test("in plaintext is pointed out only where there is a key to encrypt it with", async () => {
    expect(await found(withKey())).toEqual([]);
    await open({});
    expect(await found(withKey())).toEqual(like(/^warn .* is plaintext.* lockd encrypt --store /));
    expect(await found({ ...withKey(), disabled: true })).toEqual([]);
    expect(await found({ defaultBundle: at("none.pem") })).toEqual([]);
  });

  test("that is encrypted fails without its key, and names that key", async () => {
    await open(withKey());
    const { storage_key: id } = await inspect("server.pem");
    expect(await found(withKey())).toEqual(like(new RegExp(`^ok .*${id}`)));
    expect(await found({ ...withKey(), disabled: true })).toEqual(like(/^fail .*disabled/));
    for (const name of ["ca.pem", "server.pem"]) rmSync(at(name));
    const missing = like(new RegExp(`^fail .*needs storage key ${id}`));
    expect(await found(withKey())).toEqual(missing);
    for (const kind of ["ca", "server"]) await issue(kind);
    expect(await found(withKey())).toEqual(missing);
  });

  test("that is served does not fail for lack of a key, but does with a wrong one", async () => {
    await open(withKey());
    const owner = createServer((socket) => socket.destroy()).listen(at("store/lockd.sock"));
    onTestFinished(() => void owner.close());
    const missingKeyName = await storeFindings(url(), { defaultBundle: at("none.pem") });
    expect(missingKeyName.filter(({ name }) => /key|encryption|verify/.test(name))).toMatchObject([
      { level: "warn", text: expect.stringContaining("not checked without its key") },
    ]);
    await issue("ca", "--out", at("other.pem"));
    expect(await found({ bundle: at("other.pem") })).toEqual(like(/^fail .*needs storage key/));
  });

  test("in the middle of a rotation or a conversion says how to finish", async () => {
    await open(withKey());
    await issue("ca", "--rotate-storage-key");
    const { storage_key: id = "" } = await issue("server", "--force");
    expect(await found(withKey())).toEqual(like(/^warn .*needs the retired.*restart its server/));
    await open(withKey());
    expect(await found(withKey())).toEqual(like(/^warn .*still needs the retired.*lockd encrypt/));
    const bare = await openPersistentStore(url(), { accessMode: "exclusive" });
    const roots = keysFor(url(), [id], withKey());
    await bare.replaceMetadata(encodeMetadata(newMetadata(id, { isConverting: true }), roots));
    await bare.close();
    expect(await found(withKey())).toEqual(like(/^fail .*partly encrypted.*lockd encrypt/));
  });
});
