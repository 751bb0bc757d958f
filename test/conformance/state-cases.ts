/** Update, get, remove and metadata, and the fused calls. */
import {
  addressOf,
  bytesOf,
  expect,
  freshKey,
  json,
  type LockdFixture,
  sha256,
  test,
} from "./lockd-suite.ts";

export function updateCases(fixture: LockdFixture): void {
  test("staged for the holder, published by release", async () => {
    const lease = await fixture.acquire();
    const address = addressOf(lease);
    const updated = await fixture.lockd.update(address, json(' { "a" : 1 } '));
    expect(updated).toMatchObject({ newVersion: 1, bytes: 7, metadata: {}, released: false });
    expect(updated.newStateEtag).toBe(sha256('{"a":1}'));
    const own = await fixture.lockd.get(address);
    expect(own).toMatchObject({
      exists: true,
      version: 1,
      etag: updated.newStateEtag,
      fencingToken: 1,
    });
    expect(await fixture.leasedText(address)).toBe('{"a":1}');
    expect((await fixture.lockd.get({ key: lease.key, public: true })).exists).toBe(false);
    await fixture.lockd.release(address);
    const published = await fixture.lockd.get({ key: lease.key, public: true });
    expect(published).toMatchObject({ exists: true, version: 1, etag: updated.newStateEtag });
    const again = await fixture.acquire({ key: lease.key });
    expect(again).toMatchObject({ version: 1, stateEtag: updated.newStateEtag, fencingToken: 2 });
  });

  test("one version a transaction, whatever is staged in between", async () => {
    const key = freshKey();
    await fixture.commit(key, { n: 1 });
    const lease = addressOf(await fixture.acquire({ key }));
    expect((await fixture.lockd.update(lease, json({ n: 2 }))).newVersion).toBe(2);
    expect((await fixture.lockd.update(lease, json({ n: 3 }))).newVersion).toBe(2);
    expect(await fixture.publicText(key)).toBe('{"n":1}');
  });

  test("a state's bytes are stored unchanged", async () => {
    const text = '{"b":1.0,"a":12345678901234567890,"a":"\\u00e9"}';
    const lease = addressOf(await fixture.acquire());
    await fixture.lockd.update(lease, json(text));
    expect(await fixture.leasedText(lease)).toBe(text);
  });

  test("invalid JSON is refused, any JSON value is accepted", async ({ expect }) => {
    const lease = addressOf(await fixture.acquire());
    for (const bad of ["", "  ", "{", "{}{}", "01", "nul", '{"a":1,}', "\uFEFF{}"]) {
      const refused = fixture.lockd.update(lease, Buffer.from(bad));
      await expect(refused).rejects.toMatchObject({ code: "invalid_body" });
    }
    for (const [text, stored] of [
      ["null", "null"],
      ['"x"', '"x"'],
      ["[ ]", "[]"],
      ["7", "7"],
    ]) {
      await fixture.lockd.update(lease, Buffer.from(text ?? ""));
      expect(await fixture.leasedText(lease)).toBe(stored);
    }
  });

  test("version and etag conditions guard an update", async ({ expect }) => {
    const key = freshKey();
    await fixture.commit(key, { n: 1 });
    const lease = addressOf(await fixture.acquire({ key }));
    const update = (change: object) =>
      fixture.lockd.update({ ...lease, ...change }, json({ n: 2 }));
    await expect(update({ ifVersion: 0 })).rejects.toMatchObject({
      code: "version_conflict",
      currentVersion: 1,
    });
    await expect(update({ ifStateEtag: "other" })).rejects.toMatchObject({ code: "etag_mismatch" });
    await expect(update({ ifVersion: "one" })).rejects.toMatchObject({ code: "invalid_version" });
    const etag = sha256('{"n":1}');
    await expect(update({ ifVersion: 1, ifStateEtag: `"${etag}"` })).resolves.toMatchObject({
      newVersion: 2,
    });
    const untouched = addressOf(await fixture.acquire());
    await expect(
      fixture.lockd.update({ ...untouched, ifStateEtag: etag }, json({})),
    ).rejects.toMatchObject({ code: "etag_mismatch" });
  });

  test("announced length and checksum are of the body as sent", async ({ expect }) => {
    const lease = addressOf(await fixture.acquire());
    const raw = Buffer.from(' { "a" : 1 } ');
    const update = (change: object) => fixture.lockd.update({ ...lease, ...change }, raw);
    const right = { expectedBytes: raw.length, expectedSha256: sha256(raw).toUpperCase() };
    await expect(update(right)).resolves.toMatchObject({ bytes: 7 });
    await expect(update({ expectedBytes: 7 })).rejects.toMatchObject({
      code: "expected_bytes_mismatch",
    });
    await expect(update({ expectedSha256: sha256("x") })).rejects.toMatchObject({
      code: "expected_sha256_mismatch",
    });
    await expect(update({ expectedBytes: "abc" })).rejects.toMatchObject({
      code: "invalid_expected_bytes",
    });
    await expect(update({ expectedSha256: "0123456789" })).rejects.toMatchObject({
      code: "invalid_expected_sha256",
    });
  });

  test("missing arguments have their error codes", async ({ expect }) => {
    const lease = addressOf(await fixture.acquire());
    const update = (change: object) => fixture.lockd.update({ ...lease, ...change }, json({}));
    await expect(update({ leaseId: undefined })).rejects.toMatchObject({ code: "missing_lease" });
    await expect(update({ txnId: undefined })).rejects.toMatchObject({ code: "missing_txn" });
    await expect(update({ key: " " })).rejects.toMatchObject({ code: "missing_key" });
    const get = (change: object) => fixture.lockd.get({ key: lease.key, ...change });
    await expect(get({})).rejects.toMatchObject({ code: "missing_fencing_token" });
    await expect(get({ fencingToken: 1 })).rejects.toMatchObject({ code: "missing_params" });
  });

  test("metadata in the same call", async ({ expect }) => {
    const lease = addressOf(await fixture.acquire());
    const updated = await fixture.lockd.update({ ...lease, queryHidden: "true" }, json({}));
    expect(updated.metadata).toEqual({ queryHidden: true });
    const bad = fixture.lockd.update({ ...lease, queryHidden: "maybe" }, json({}));
    await expect(bad).rejects.toMatchObject({ code: "invalid_metadata" });
  });

  test("a lease id always wins, and unknown keys are empty", async ({ expect }) => {
    const lease = addressOf(await fixture.acquire());
    const stale = { ...lease, leaseId: "00000000000000000000", public: true };
    await expect(fixture.lockd.get(stale)).rejects.toMatchObject({ code: "lease_required" });
    expect((await fixture.lockd.get({ key: freshKey(), public: true })).exists).toBe(false);
  });

  test.for([8190, 8191, 8192, 8193, 70_000, 5_000_000])(
    "a state of %i bytes comes back as it went in",
    async (size) => {
      const text = JSON.stringify({ pad: "x".repeat(size - 10) });
      const lease = addressOf(await fixture.acquire());
      async function* chunks(): AsyncGenerator<Uint8Array> {
        const bytes = Buffer.from(text);
        for (let at = 0; at < bytes.length; at += 65_537) yield bytes.subarray(at, at + 65_537);
      }
      const updated = await fixture.lockd.update(lease, size % 2 === 0 ? chunks() : json(text));
      expect(updated).toMatchObject({ bytes: size, newStateEtag: sha256(text) });
      await fixture.lockd.release(lease);
      const state = await fixture.lockd.get({ key: lease.key, public: true });
      expect(state.size).toBe(size);
      expect(sha256(await bytesOf(state.body))).toBe(updated.newStateEtag);
    },
  );

  test("a body that breaks off changes nothing", async ({ expect }) => {
    const lease = addressOf(await fixture.acquire());
    await fixture.lockd.update(lease, json({ n: 1 }));
    async function* broken(): AsyncGenerator<Uint8Array> {
      yield Buffer.from(`{"pad":"${"x".repeat(100_000)}`);
      throw new Error("the source broke");
    }
    await expect(fixture.lockd.update(lease, broken())).rejects.toThrow();
    expect(await fixture.leasedText(lease)).toBe('{"n":1}');
  });
}

export function removalCases(fixture: LockdFixture): void {
  test("removed and released, the key and its counters remain", async ({ expect }) => {
    const key = freshKey();
    await fixture.commit(key, { n: 1 });
    const lease = addressOf(await fixture.acquire({ key }));
    await expect(fixture.lockd.remove(lease)).resolves.toMatchObject({
      removed: true,
      newVersion: 2,
    });
    await fixture.lockd.release(lease);
    expect(await fixture.publicText(key)).toBeUndefined();
    const found = await fixture.lockd.describe({ key });
    expect(found.version).toBe(2);
    expect(found.stateEtag).toBeUndefined();
    const again = fixture.acquire({ key, ifNotExists: true });
    await expect(again).rejects.toMatchObject({ code: "already_exists" });
  });

  test("removing a missing state is a no-op; a later update cancels a removal", async ({
    expect,
  }) => {
    const lease = addressOf(await fixture.acquire());
    await expect(fixture.lockd.remove(lease)).resolves.toMatchObject({ removed: false });
    const key = freshKey();
    await fixture.commit(key, { n: 1 });
    const second = addressOf(await fixture.acquire({ key }));
    await fixture.lockd.remove(second);
    expect(await fixture.leasedText(second)).toBeUndefined();
    expect(await fixture.publicText(key)).toBe('{"n":1}');
    await fixture.lockd.update(second, json({ n: 2 }));
    await fixture.lockd.release(second);
    expect(await fixture.publicText(key)).toBe('{"n":2}');
  });

  test("a stale version refuses a removal", async ({ expect }) => {
    const key = freshKey();
    await fixture.commit(key, { n: 1 });
    const lease = addressOf(await fixture.acquire({ key }));
    await fixture.lockd.update(lease, json({ n: 2 }));
    const stale = fixture.lockd.remove({ ...lease, ifVersion: 0 });
    await expect(stale).rejects.toMatchObject({ code: "version_conflict", currentVersion: 2 });
    // describe reports the committed version; an update must name the staged one.
    const blind = fixture.lockd.update({ ...lease, ifVersion: 1 }, json({ n: 3 }));
    await expect(blind).rejects.toMatchObject({ code: "version_conflict", currentVersion: 2 });
    for (const ifVersion of [1, 3]) {
      expect(await fixture.lockd.remove({ ...lease, ifVersion })).toMatchObject({ removed: true });
    }
  });

  test("metadata is staged, committed and leaves the version", async ({ expect }) => {
    const key = freshKey();
    await fixture.commit(key, { n: 1 });
    const lease = addressOf(await fixture.acquire({ key }));
    const hidden = await fixture.lockd.updateMetadata({ ...lease, queryHidden: true });
    expect(hidden).toMatchObject({ version: 2, metadata: { queryHidden: true } });
    const described = await fixture.lockd.describe({ key });
    expect(described).toMatchObject({ version: 1, metadata: { queryHidden: true } });
    await fixture.lockd.release(lease);
    const found = await fixture.lockd.describe({ key });
    expect(found).toMatchObject({ version: 1, metadata: { queryHidden: true } });
    expect(await fixture.publicText(key)).toBe('{"n":1}');
    const second = addressOf(await fixture.acquire({ key }));
    const shown = await fixture.lockd.updateMetadata({ ...second, queryHidden: false });
    expect(shown.metadata).toEqual({});
    const nothing = fixture.lockd.updateMetadata({ ...second });
    await expect(nothing).rejects.toMatchObject({ code: "invalid_metadata" });
  });

  test("while only metadata is staged the committed version is accepted", async () => {
    const key = freshKey();
    await fixture.commit(key, { n: 1 });
    const lease = addressOf(await fixture.acquire({ key }));
    await fixture.lockd.updateMetadata({ ...lease, queryHidden: true });
    const updated = await fixture.lockd.update({ ...lease, ifVersion: 1 }, json({ n: 2 }));
    expect(updated.newVersion).toBe(2);
  });
}

export function fusedCases(fixture: LockdFixture): void {
  test("acquire returns the state along with the lease", async () => {
    const key = freshKey();
    const empty = await fixture.acquire({ key, returnState: true });
    expect(empty.state?.exists).toBe(false);
    await fixture.lockd.update({ ...addressOf(empty), release: "commit" }, json({ n: 1 }));
    const lease = await fixture.acquire({ key, returnState: true });
    expect(lease.state).toMatchObject({ exists: true, version: 1, etag: sha256('{"n":1}') });
    const text = await bytesOf(lease.state?.body ?? Buffer.from(""));
    expect(text.toString()).toBe('{"n":1}');
  });

  test("update commits and releases in one call, and returns the same when repeated", async ({
    expect,
  }) => {
    const lease = addressOf(await fixture.acquire());
    const fused = { ...lease, release: "commit" as const };
    const first = await fixture.lockd.update(fused, json({ n: 1 }));
    expect(first).toMatchObject({ released: true, newVersion: 1 });
    expect(await fixture.publicText(lease.key)).toBe('{"n":1}');
    expect(await fixture.lockd.update(fused, json({ n: 1 }))).toEqual(first);
    const other = fixture.lockd.update(fused, json({ n: 2 }));
    await expect(other).rejects.toMatchObject({ code: "lease_required" });
    await fixture.commit(lease.key, { n: 3 });
    const late = fixture.lockd.update(fused, json({ n: 1 }));
    await expect(late).rejects.toMatchObject({ code: "lease_required" });
    expect(await fixture.publicText(lease.key)).toBe('{"n":3}');
  });

  test("a refused condition leaves the lease and its staging alone", async ({ expect }) => {
    const lease = addressOf(await fixture.acquire());
    const refused = fixture.lockd.update({ ...lease, ifVersion: 9, release: "commit" }, json({}));
    await expect(refused).rejects.toMatchObject({ code: "version_conflict" });
    await fixture.lockd.keepAlive(lease);
  });
}
