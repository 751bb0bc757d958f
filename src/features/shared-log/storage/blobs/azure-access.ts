/** Finds the endpoint and the credentials of an Azure container. Loads no SDK and sends nothing. */
import path from "node:path";
import { failure } from "../../../../api/errors.ts";
import { isSecret } from "../../../../api/secrets.ts";
import type { BlobSettings } from "../../../../ports/blob-settings.ts";
import type { AzureUrl } from "../../../../storage/store-url.ts";

/** Holds no secret, so all of it may be printed. */
export interface AzureAccess {
  readonly label: string;
  readonly account: string;
  /** Without a slash at its end. */
  readonly endpoint: string;
  readonly source: "account_key" | "sas_token" | "entra_id";
  /** The flag, option, variable or file that gave the secret. */
  readonly origin: string;
  /** The absolute path of the file that holds the SAS token, if it comes from one. */
  readonly file?: string;
}

type SettingCandidate = readonly [origin: string, value: string | undefined];
type Refuse = (why: string) => Error;

const accountVariables = [
  "AZURE_STORAGE_ACCOUNT",
  "AZURE_STORAGE_ACCOUNT_NAME",
  "AZURE_ACCOUNT_NAME",
];
const sasVariables = ["LOCKD_AZURE_SAS_TOKEN", "AZURE_STORAGE_SAS_TOKEN", "AZURE_SAS_TOKEN"];
const keyVariables = [
  "LOCKD_AZURE_KEY",
  "LOCKD_AZURE_ACCOUNT_KEY",
  "AZURE_STORAGE_ACCOUNT_KEY",
  "AZURE_ACCOUNT_KEY",
  "AZURE_STORAGE_KEY",
];

export const noCredentials = "no credentials; set LOCKD_AZURE_ACCOUNT_KEY or LOCKD_AZURE_SAS_TOKEN";

/**
 * Any SAS token wins over any account key; Entra ID is for when there is neither. `secret` is empty
 * if it has to be fetched.
 * @throws invalid_store
 */
export function azureAccess(
  url: AzureUrl,
  settings: BlobSettings,
): { readonly access: AzureAccess; readonly secret: string } {
  const env = settings.env ?? process.env;
  const variables = (names: readonly string[]) =>
    names.map((name): SettingCandidate => [name, env[name]]);
  const account = url.account ?? firstOf(variables(accountVariables))?.value ?? "";
  const label = `azure://${account}/${url.container}/${url.prefix}`.slice(0, -1);
  const refuse: Refuse = (why) => failure("invalid_store", `${label}: ${why}`);
  checkNames(account, url.container, refuse);
  const endpoint = endpointOf(
    url.endpoint ||
      settings.azureEndpoint ||
      env.LOCKD_AZURE_ENDPOINT ||
      `https://${account}.blob.core.windows.net`,
    refuse,
  );
  const sas = firstOf([
    ["--azure-sas-token-file", settings.azureSasTokenFile],
    ["--azure-sas-token", settings.azureSasToken],
    ["the URL's option sas", url.sas],
    ...variables(["LOCKD_AZURE_SAS_TOKEN_FILE", ...sasVariables]),
  ]);
  const chosen = sas ?? firstOf([["--azure-key", settings.azureKey], ...variables(keyVariables)]);
  const location = { label, account, endpoint };
  if (chosen === undefined) {
    if (endpoint.startsWith("http:")) throw refuse(`${noCredentials}; Entra ID needs https://`);
    return { access: { ...location, source: "entra_id", origin: "Entra ID" }, secret: "" };
  }
  if (/file$/i.test(chosen.origin)) {
    if (isSecret(chosen.value)) throw refuse(`${chosen.origin} holds a token, not a path`);
    const file = path.resolve(chosen.value);
    const origin = `the file ${file}`;
    return { access: { ...location, source: "sas_token", origin, file }, secret: "" };
  }
  const source = sas === undefined ? "account_key" : "sas_token";
  const secret = (sas === undefined ? keyOf : tokenOf)(chosen.value, (why) =>
    refuse(`${chosen.origin} ${why}`),
  );
  return { access: { ...location, source, origin: chosen.origin }, secret };
}

function firstOf(candidates: readonly SettingCandidate[]) {
  const [origin, value] = candidates.find(([, text]) => text?.trim()) ?? [];
  return origin === undefined || value === undefined ? undefined : { origin, value: value.trim() };
}

/** The account becomes part of a host name, so nothing else may hide in it. */
function checkNames(account: string, container: string, refuse: Refuse): void {
  if (account === "") {
    throw refuse("name the account, as in azure://account/container or in AZURE_STORAGE_ACCOUNT");
  }
  if (!/^[a-z0-9]{3,24}$/.test(account)) {
    throw refuse("an account's name has 3 to 24 lower-case letters and digits");
  }
  if (!/^(?=.{3,63}$)[a-z0-9]+(-[a-z0-9]+)*$/.test(container)) {
    throw refuse("a container's name has 3 to 63 lower-case letters, digits and single hyphens");
  }
}

/** The text is never repeated: people paste URLs with a token in them. */
function endpointOf(text: string, refuse: Refuse): string {
  const url = URL.parse(text);
  if (url === null || !/^https?:$/.test(url.protocol)) {
    throw refuse("the endpoint must be a URL such as https://account.blob.core.windows.net");
  }
  if (url.search !== "" || url.username !== "" || url.password !== "") {
    throw refuse("the endpoint must hold no credentials; a token belongs in LOCKD_AZURE_SAS_TOKEN");
  }
  return `${url.origin}${url.pathname.replace(/\/+$/, "")}`;
}

function keyOf(text: string, refuse: Refuse): string {
  if (/^[A-Za-z0-9+/]+={0,2}$/.test(text)) return text;
  throw refuse(
    text.includes("AccountKey=")
      ? "holds a connection string; give only the value of its AccountKey"
      : "is not an account key, which is written in base64",
  );
}

export function tokenOf(text: string, refuse: Refuse): string {
  if (/[\r\n]/.test(text)) throw refuse("holds several lines; give only the token");
  if (/^https?:/i.test(text)) throw refuse("holds a URL; give only what follows its question mark");
  // A token that was decoded once too often has a bare + in its signature, which would be a space.
  const token = text.replace(/^\?/, "").replace(/[+ ]/g, "%2B");
  if (new URLSearchParams(token).get("sig")) return token;
  throw refuse("is not a whole SAS token: sig= is missing; in a shell, put the token in quotes");
}
