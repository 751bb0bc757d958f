/** How Entra ID's token is renewed, and what is said without the package. */
import { afterEach, expect, test, vi } from "vitest";
import type { AzureAccess } from "../../../../../src/features/shared-log/storage/blobs/azure-access.ts";
import { entraId } from "../../../../../src/features/shared-log/storage/blobs/azure-secret.ts";

const access = { label: "azure://acc/box" } as AzureAccess;
const minuteMs = 60_000;

afterEach(() => void vi.useRealTimers());

test("a token is renewed before its end, and used while renewing fails", async () => {
  vi.useFakeTimers({ toFake: ["Date"] });
  let asked = 0;
  let isDown = false;
  class DefaultAzureCredential {
    async getToken() {
      asked += 1;
      if (isDown) throw new Error("down");
      return { token: `token ${asked}`, expiresOnTimestamp: Date.now() + 60 * minuteMs };
    }
  }
  vi.doMock("@azure/identity", () => ({ DefaultAzureCredential }));
  const secret = await entraId(access);
  const after = async (minutes: number): Promise<string> => {
    vi.setSystemTime(Date.now() + minutes * minuteMs);
    await Promise.all([secret.refresh?.(), secret.refresh?.()]);
    await new Promise(setImmediate);
    return secret.value;
  };
  expect(await after(50)).toBe("token 1");
  expect(await after(7)).toBe("token 2");
  isDown = true;
  expect(await after(57)).toBe("token 2");
  await expect(after(4)).rejects.toThrow("Entra ID gave no token: Error: down");
  isDown = false;
  expect(await after(0)).toBe("token 5");
});

test("without the package, the error says how to get it", async () => {
  vi.doMock("@azure/identity", () => ({
    get DefaultAzureCredential() {
      throw Object.assign(new Error("absent"), { code: "ERR_MODULE_NOT_FOUND" });
    },
  }));
  await expect(entraId(access)).rejects.toThrow(/no credentials;.*install @azure\/identity/);
});
