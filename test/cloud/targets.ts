/** Reads `.env.aws` and the other such files. Nothing but `npm run test:cloud` may do that. */
import { existsSync, readFileSync } from "node:fs";
import { homedir } from "node:os";
import path from "node:path";
import { parseEnv } from "node:util";
import { readText } from "../../src/platform/bytes/text-encoding.ts";
import { expandStoreUrl } from "../../src/platform/files/home-directory.ts";
import { withoutToken } from "../../src/platform/text.ts";
import { parseStoreUrl, storeLabel } from "../../src/storage/store-url.ts";
import type { SharedStore } from "../support/shared-stores.ts";

type Variables = Record<string, string>;

/** One run of the suites. `env` is its whole environment. */
export interface Target extends SharedStore {
  readonly file: string;
  /** The variable that gives access; empty for a directory and for PostgreSQL. */
  readonly credentials: string;
  readonly secrets: readonly string[];
}

const schemesOf = { aws: ["aws", "s3"], azure: ["azure"], disk: ["disk"], postgres: ["postgres"] };
const kinds = Object.keys(schemesOf) as (keyof typeof schemesOf)[];

const fromShell = "TEST_CREDENTIALS_FROM_SHELL";

/** The ways into an account, each with its variables. The suites run once for each way. */
const credentialsOf: Record<string, readonly (readonly string[])[]> = {
  aws: [["AWS_ACCESS_KEY_ID", "AWS_PROFILE"]],
  s3: [["LOCKD_S3_ACCESS_KEY_ID", "LOCKD_S3_ROOT_USER"]],
  azure: [
    [
      "LOCKD_AZURE_ACCOUNT_KEY",
      "LOCKD_AZURE_KEY",
      "AZURE_STORAGE_ACCOUNT_KEY",
      "AZURE_ACCOUNT_KEY",
      "AZURE_STORAGE_KEY",
    ],
    [
      "LOCKD_AZURE_SAS_TOKEN",
      "LOCKD_AZURE_SAS_TOKEN_FILE",
      "AZURE_STORAGE_SAS_TOKEN",
      "AZURE_SAS_TOKEN",
    ],
    ["AZURE_CLIENT_SECRET", "AZURE_CLIENT_CERTIFICATE_PATH"],
  ],
};

/** What is taken from the shell in any case: none of it opens an account. */
const harmless = /^(PATH|LANG|LC_\w+|TERM|NODE_EXTRA_CA_CERTS|(HTTPS?|NO)_PROXY)$/i;
/** What is never taken from it: settings that would change the servers under test. */
const serverSetting = /^LOCKD_(?!S3_|AWS_|AZURE_)/;

/** Keeps the SDKs from asking for this machine's role, or for a login of the Azure CLI. */
const noMachineIdentity = {
  AWS_EC2_METADATA_DISABLED: "true",
  AZURE_TOKEN_CREDENTIALS: "EnvironmentCredential",
};

const pathName = /(_|^PGPASS)(FILE|PATH|CA_BUNDLE)$/;
const secretName = /(SECRET|_KEY|TOKEN|PASSWORD|CONNECTION_STRING)$/;

/** The targets of the named files, or else of those that exist. @throws with the cause */
export function readTargets(
  directory: string,
  names: readonly string[],
  shell: NodeJS.ProcessEnv,
): Target[] {
  const named = names.map((name) => {
    const kind = kinds.find((one) => name === one || name === `.env.${one}`);
    if (kind === undefined) throw new Error(`"${name}" is unknown; name ${kinds.join(", ")}`);
    return kind;
  });
  const exists = (kind: string): boolean => existsSync(path.join(directory, `.env.${kind}`));
  const chosen = named.length > 0 ? named : kinds.filter(exists);
  if (chosen.length === 0) {
    const advice = "copy one of the .env.*.example files to that name and edit it";
    throw new Error(`there is no .env.aws, .env.azure, .env.disk or .env.postgres; ${advice}`);
  }
  return [...new Set(chosen)].flatMap((kind) => {
    const file = `.env.${kind}`;
    if (!exists(kind)) throw new Error(`there is no ${file}; copy ${file}.example and edit it`);
    try {
      return targetsOf(file, variablesIn(directory, file), schemesOf[kind], shell);
    } catch (error) {
      const { message } = error as Error;
      throw new Error(message.startsWith(file) ? message : `${file}: ${message}`);
    }
  });
}

/** Errors name variables and lines but no values, which may be secrets. */
function variablesIn(directory: string, file: string): Variables {
  const lines = readText(readFileSync(path.join(directory, file)), file).split(/\r\n?|\n/);
  const variables: Variables = {};
  // Line by line, since the parser would take a stray quote for the start of a long value.
  for (const [at, line] of lines.map((one) => one.trim()).entries()) {
    if (line === "" || line.startsWith("#")) continue;
    if (!/^(export\s+)?\w+\s*=\s*(("[^"]*"|'[^']*'|[^"'“”‘’#\s]*)(\s+#.*)?)$/.test(line)) {
      throw new Error(`line ${at + 1} is not of the form NAME="value"`);
    }
    Object.assign(variables, parseEnv(line.replace(/^export\s+/, "")));
  }
  for (const [name, value] of Object.entries(variables)) {
    if (value === "") delete variables[name];
    if (value.includes("CHANGE_ME")) throw new Error(`${name} still has the example's CHANGE_ME`);
    if (/^\$[A-Z_]+$|\$[{(]/.test(value)) {
      throw new Error(`${name} needs a shell to expand it, and none does; write the value itself`);
    }
    // The servers of the tests run in other directories.
    if (value !== "" && pathName.test(name)) {
      variables[name] = path.resolve(directory, value.replace(/^~(?=\/)/, homedir()));
    }
  }
  return variables;
}

function targetsOf(
  file: string,
  inFile: Variables,
  schemes: readonly string[],
  shell: NodeJS.ProcessEnv,
): Target[] {
  const { LOCKD_STORE: given, [fromShell]: switchText = "false", ...variables } = inFile;
  if (given === undefined) throw new Error(`LOCKD_STORE is missing; see ${file}.example`);
  if (!/^(true|false|1|0)$/i.test(switchText))
    throw new Error(`${fromShell} must be true or false`);
  const usesShell = /^(true|1)$/i.test(switchText);
  const url = expandStoreUrl(given.trim(), shell);
  const parsed = parseStoreUrl(url);
  if (!schemes.includes(parsed.kind)) {
    throw new Error(
      `LOCKD_STORE must begin with ${schemes.map((one) => `${one}://`).join(" or ")}`,
    );
  }
  const env = { ...inherited(shell, usesShell, "AWS_PROFILE" in variables), ...variables };
  const sas = parsed.kind === "azure" ? parsed.sas : undefined;
  const target = { file, url, env, secrets: secretsIn({ ...env, URL_TOKEN: sas ?? "" }) };
  if (parsed.kind === "postgres") {
    if (withoutToken(url) === url) return [{ ...target, credentials: "" }];
    throw new Error("LOCKD_STORE holds a password; give it as PGPASSWORD");
  }
  const groups = credentialsOf[parsed.kind];
  if (groups === undefined) {
    return [{ ...target, url: `${storeLabel(url)}?shared=1`, credentials: "" }];
  }
  if (sas !== undefined) return [{ ...target, credentials: "the SAS token in LOCKD_STORE" }];
  const targets = groups.flatMap((group) => {
    const credentials = group.find((name) => name in variables);
    const others = groups.filter((other) => other !== group).flat();
    const own = Object.entries(env).filter(([name]) => !others.includes(name));
    return credentials ? [{ ...target, env: Object.fromEntries(own), credentials }] : [];
  });
  if (targets.length > 0) return targets;
  if (usesShell) return [{ ...target, credentials: "the credentials of your shell" }];
  const names = groups.map(([usual]) => usual).join(" or ");
  throw new Error(`${names} is missing; the shell's credentials count only with ${fromShell}=true`);
}

function inherited(shell: NodeJS.ProcessEnv, usesShell: boolean, hasProfile: boolean): Variables {
  const isTaken = (name: string): boolean =>
    usesShell ? !serverSetting.test(name) : harmless.test(name) || (hasProfile && name === "HOME");
  const taken = Object.entries(shell).filter(([name]) => isTaken(name));
  return {
    ...(!usesShell && noMachineIdentity),
    ...(Object.fromEntries(taken) as Variables),
  };
}

/** Longest first, so that no part of one is left when it contains another. */
function secretsIn(env: Variables): string[] {
  const secrets = Object.entries(env).flatMap(([name, value]) => {
    if (secretName.test(name)) return [value, /sig=([^&]+)/.exec(value)?.[1] ?? ""];
    return /_PROXY$/i.test(name) ? [URL.parse(value)?.password ?? ""] : [];
  });
  return secrets.filter((one) => one.length > 3).sort((one, other) => other.length - one.length);
}
