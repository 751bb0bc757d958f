/** The secrets for Azure that change while lockd runs: a SAS token in a file, and Entra ID's. */
import { readFileSync, statSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { failure } from "../../../../api/errors.ts";
import { readText } from "../../../../platform/bytes/text-encoding.ts";
import { type AzureAccess, noCredentials, tokenOf } from "./azure-access.ts";
import { NoResponseError, type RequestProgress, withTimeouts } from "./request-timeouts.ts";

export interface AzureSecret {
  value: string;
  /** Why the file gave no token when it was last read. */
  problem?: string | undefined;
  /** When the file's token last changed, by `performance.now()`. */
  changedMs?: number;
  /** Brings `value` up to date; called before each request. */
  refresh?(signal?: AbortSignal): unknown;
}

/** A file that is being replaced may be missing or empty for a moment. */
const fileWaitMs = 1_500;
const fileBytesMax = 64 * 1024;

/** Keeps the last token while the file holds none. @throws invalid_store */
export async function tokenFile(file: string, access: AzureAccess): Promise<AzureSecret> {
  const refresh = (): void => {
    try {
      const stats = statSync(file);
      if (!stats.isFile() || stats.size > fileBytesMax) throw new Error("is not a small file");
      const text = readText(readFileSync(file), "it").trim();
      const token = tokenOf(text, (why) => new Error(text === "" ? "is empty" : why));
      if (secret.value !== "" && secret.value !== token) secret.changedMs = performance.now();
      Object.assign(secret, { value: token, problem: undefined });
    } catch (error) {
      const { code, message } = error as NodeJS.ErrnoException;
      secret.problem = `${access.origin} ${code ? `cannot be read (${code})` : message}`;
    }
  };
  const secret: AzureSecret = { value: "", refresh };
  for (const endMs = performance.now() + fileWaitMs; ; await sleep(100)) {
    refresh();
    if (secret.value !== "") return secret;
    if (performance.now() > endMs) {
      throw failure("invalid_store", `${access.label}: ${secret.problem}`);
    }
  }
}

/** Azure's libraries hand out a cached token until 5 minutes before its end. */
const renewBeforeMs = 4 * 60_000;
const renewEveryMs = 10_000;
const signInMsMax = 30_000;
const scope = "https://storage.azure.com/.default";

/** @throws invalid_store if there is no identity, store_unusable if it cannot sign in */
export async function entraId({ label }: AzureAccess): Promise<AzureSecret> {
  let credential: import("@azure/identity").TokenCredential;
  try {
    const { DefaultAzureCredential } = await import("@azure/identity");
    // An authority that the user names is not checked with Microsoft's, which may be out of reach.
    const disableInstanceDiscovery = Boolean(process.env.AZURE_AUTHORITY_HOST);
    credential = new DefaultAzureCredential({ disableInstanceDiscovery });
  } catch (error) {
    const { code = "", message } = error as NodeJS.ErrnoException;
    const fix = "for Entra ID, install @azure/identity beside lockd (with -g if lockd is global)";
    const why = code.endsWith("MODULE_NOT_FOUND") ? fix : message;
    throw failure("invalid_store", `${label}: ${noCredentials}; ${why}`);
  }
  let endsAt = 0;
  let fetchedAt = 0;
  let fetching: Promise<void> | undefined;
  const fetchToken = async ({ signal: abortSignal }: RequestProgress): Promise<void> => {
    const token = await credential.getToken(scope, { abortSignal }).catch((error: Error) => {
      const why = `${error.name}: ${error.message}`.replace(/\s+/g, " ").slice(0, 1_500);
      throw new NoResponseError(why);
    });
    secret.value = token?.token ?? "";
    endsAt = token?.expiresOnTimestamp ?? 0;
  };
  const refresh = async (signal?: AbortSignal): Promise<void> => {
    const now = Date.now();
    const isOver = now > endsAt - renewEveryMs;
    if (!isOver && (now < endsAt - renewBeforeMs || now < fetchedAt + renewEveryMs)) return;
    fetchedAt = now;
    fetching ??= withTimeouts({ stallMs: signInMsMax }, fetchToken).finally(
      () => (fetching = undefined),
    );
    fetching.catch(() => {});
    // While the current token is valid, no request waits for its renewal or fails with it.
    if (!isOver) return;
    await withTimeouts({ stallMs: signInMsMax, signal }, async () => fetching).catch(
      ({ message }) => {
        throw new NoResponseError(`Entra ID gave no token: ${message}`);
      },
    );
  };
  const secret: AzureSecret = { value: "", refresh };
  await refresh().catch(({ message }: Error) => {
    const isAbsent = /token: (Aggregate|CredentialUnavailable)/.test(message);
    if (isAbsent) throw failure("invalid_store", `${label}: ${noCredentials}; ${message}`);
    throw failure("store_unusable", `${label}: ${message}`);
  });
  return secret;
}
