import { expect, test, vi } from "vitest";
import { bootId, namespaceId } from "../../src/platform/kernel-ids.ts";
import { listenerId } from "../../src/server/node/listener-id.ts";

vi.mock("../../src/platform/kernel-ids.ts", () => ({
  bootId: vi.fn(() => "boot"),
  namespaceId: vi.fn(() => "net:[1]"),
}));

test.for([
  { part: "boot", read: bootId },
  { part: "network namespace", read: namespaceId },
])("an equal host name and address prove nothing without the same $part", ({ read }) => {
  const endpoint = "http://127.0.0.1:9341";
  const own = listenerId(endpoint);
  expect(listenerId(endpoint)).toBe(own);
  vi.mocked(read).mockReturnValueOnce("another");
  expect(listenerId(endpoint)).not.toBe(own);
  vi.mocked(read).mockReturnValueOnce(undefined);
  expect(listenerId(endpoint)).toBeUndefined();
});
