/**
 * Translates Azure's error responses into store failures that name a fix. The SDK's errors hold the
 * request with its token, and their messages may quote a signature, so only the status and the code
 * are used.
 */
import { StoreFailure } from "../../../../ports/store.ts";
import type { AzureAccess } from "./azure-access.ts";
import type { AzureSecret } from "./azure-secret.ts";
import { NoResponseError } from "./request-timeouts.ts";

/** A response with an error status. */
interface AzureErrorResponse {
  readonly status: number;
  /** Such as `BlobNotFound`; empty if the response is not from Azure. */
  readonly code: string;
  /** Azure's time from the `Date` header, in Unix milliseconds; NaN without that header. */
  readonly at: number;
  /** The pause that the response asks for, or 0. */
  readonly retryAfterMs: number;
}

export type AzureVerb = "read" | "list" | "write" | "delete";

interface SdkError {
  readonly code?: unknown;
  readonly response?: {
    readonly status: number;
    readonly headers: { get(name: string): string | undefined };
  };
}

/** Azure refuses a signed request whose time differs from Azure's clock by more than this. */
const skewMsMax = 15 * 60_000;

/**
 * For this long after the file with the SAS token has changed, a refusal counts as transient: the
 * new token may be half written, or not valid yet.
 */
const renewalMs = 5_000;

const fixOfCode: Readonly<Record<string, string>> = {
  AccountIsDisabled: "enable the storage account",
  AccountRequiresHttps: "use an endpoint that begins with https://",
  AuthorizationProtocolMismatch: "the token asks for an endpoint that begins with https://",
  AuthorizationSourceIPMismatch: "the token is limited to other IP addresses than this machine's",
  BlobArchived: "rehydrate the store's blobs, and remove the lifecycle rule that archives them",
  BlobImmutableDueToLegalHold: "use a container without a legal hold",
  BlobImmutableDueToPolicy: "use a container without an immutability policy",
  ContainerNotFound: "the container was deleted while it was in use; restore it",
  KeyBasedAuthenticationNotPermitted:
    "the account allows no keys; use Entra ID or a delegation SAS",
  SnapshotsPresent: "delete the blob's snapshots, and take none in this container",
};

export function errorResponseOf(error: unknown): AzureErrorResponse | undefined {
  const { response, code } = (error ?? {}) as SdkError;
  if (response === undefined || response.status < 300) return undefined;
  const at = Date.parse(response.headers.get("date") ?? "");
  const pause = response.headers.get("retry-after") ?? "";
  return {
    status: response.status,
    code: wordOf(response.headers.get("x-ms-error-code") ?? code),
    at,
    retryAfterMs: (/^[\d.]+$/.test(pause) ? Number(pause) * 1000 : Date.parse(pause) - at) || 0,
  };
}

/** For messages: a status, or what became of the connection. */
export function whyOf(error: unknown): string {
  if (error instanceof NoResponseError) return error.message;
  const response = errorResponseOf(error);
  if (response !== undefined) return `${response.status} ${response.code}`.trim();
  return (
    wordOf((error as SdkError | undefined)?.code) || "the request or its response was malformed"
  );
}

/** @param secret is read only for a token's times and rights, and never quoted */
export function azureFailure(
  error: unknown,
  verb: AzureVerb,
  { access, secret }: { readonly access: AzureAccess; readonly secret: AzureSecret },
): StoreFailure {
  const response = errorResponseOf(error);
  const what = `cannot ${verb} ${access.label} at ${access.endpoint}: ${whyOf(error)}`;
  if (error instanceof NoResponseError && error.isMisaddressed)
    return new StoreFailure("failed", what);
  // A 502 or 504 without an Azure code comes from a gateway, so it counts as no response. The
  // failure gets no `retryAfterMs`, which would say that Azure itself responded and is busy.
  if (response === undefined || /^50[24]$/.test(whyOf(error))) {
    return new StoreFailure("unavailable", what);
  }
  const isDenied = response.status === 401 || response.status === 403;
  if (isDenied && access.file !== undefined) secret.refresh?.();
  const isRenewing = isDenied && performance.now() - (secret.changedMs ?? -Infinity) < renewalMs;
  if (isTransient(response) || isRenewing) {
    return new StoreFailure("unavailable", what, { retryAfterMs: response.retryAfterMs });
  }
  const denial = { sas_token: tokenFix, account_key: keyFix, entra_id: roleFix }[access.source];
  const fix =
    fixOfCode[response.code] ??
    (isDenied ? denial(response, access, secret) : "check the endpoint, account and container");
  const changes = verb === "write" || verb === "delete";
  const text = [what, fix, isDenied && secret.problem].filter(Boolean).join("; ");
  // A secret in a file is read again, and a missing right can be granted while the server runs.
  const refusesCredentials = response.code === "AuthenticationFailed" && access.file === undefined;
  const kind = isDenied && changes ? "read_only" : "failed";
  return new StoreFailure(kind, text, { refusesCredentials });
}

function isTransient({ status, code }: AzureErrorResponse): boolean {
  if (code === "ContainerBeingDeleted") return true;
  return status === 408 || status === 429 || (status >= 500 && status !== 501);
}

function keyFix({ at }: AzureErrorResponse, { origin, account }: AzureAccess): string {
  const offMs = Math.abs(Date.now() - at);
  if (offMs > skewMsMax) {
    return `this machine's clock is ${Math.round(offMs / 60_000)} minutes off; set it right`;
  }
  return `check that ${origin} is a key of the account ${account}, and the account's firewall`;
}

function roleFix(): string {
  const role = "the role Storage Blob Data Contributor";
  return `check that the identity from Entra ID has ${role}, and the account's firewall`;
}

function tokenFix(
  response: AzureErrorResponse,
  { origin }: AzureAccess,
  secret: AzureSecret,
): string {
  const at = response.at || Date.now();
  const fields = new URLSearchParams(secret.value);
  const token = `the token in ${origin}`;
  const start = Date.parse(fields.get("st") ?? "");
  // A token expires at `se`. A delegation token also expires with its signing key, at `ske`.
  const end = Math.min(
    ...["se", "ske"].map((one) => Date.parse(fields.get(one) ?? "") || Infinity),
  );
  if (end <= at) return `${token} expired at ${new Date(end).toISOString()}; issue a new one`;
  if (start > at) return `${token} is not valid before ${new Date(start).toISOString()}`;
  const rights = "the rights to read, write, delete and list (sp=rwdl)";
  return `check that ${token} is for this container and has ${rights}, and the account's firewall`;
}

function wordOf(code: unknown): string {
  return typeof code === "string" && /^[A-Z]\w{0,63}$/.test(code) ? code : "";
}
