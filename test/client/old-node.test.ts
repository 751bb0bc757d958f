/** A Node.js that is too old is recognised by its missing features, and refused clearly. */
import { afterEach, expect, onTestFinished, test, vi } from "vitest";
import { connect, LockdError, openLockd } from "../../src/index.ts";

afterEach(() => {
  vi.restoreAllMocks();
});

const refusal = expect.objectContaining({
  code: "node_too_old",
  message: `lockd needs Node.js 26, this is ${process.version}`,
});

test("a disk store is refused on a Node.js that its database would crash", async () => {
  const versions = { ...process.versions, napi: "9" };
  vi.spyOn(process, "versions", "get").mockReturnValue(versions);
  // The check comes before anything is made: nobody could write there.
  const refused = await openLockd({ store: "disk:///proc/lockd" }).catch((error) => error);
  expect(refused).toBeInstanceOf(LockdError);
  expect(refused).toEqual(refusal);
  await (await openLockd({ store: "mem://" })).close();
  await connect({ endpoints: "http://127.0.0.1:1" }).close();
});

test.each([
  ["process", process, "getBuiltinModule"],
  ["Promise", Promise, "withResolvers"],
])(
  "clients are refused on a Node.js whose %s lacks what they need",
  async (_name, whole, lacks) => {
    const own = Object.getOwnPropertyDescriptor(whole, lacks) ?? {};
    onTestFinished(() => void Object.defineProperty(whole, lacks, own));
    Object.defineProperty(whole, lacks, { value: undefined });
    expect(() => connect({ endpoints: "http://127.0.0.1:1" })).toThrow(refusal);
    await expect(openLockd({ store: "mem://" })).rejects.toEqual(refusal);
  },
);
