/** The settings of the service below a shared log, from flags, environment and config file. */

import { UsageError } from "../../api/usage-error.ts";
import { expandHome } from "../../platform/files/home-directory.ts";
import { parseSize, parseTimeLimit } from "../../platform/values.ts";
import type { BlobSettings, RetryPolicy } from "../../ports/blob-settings.ts";
import type { LoadedConfig } from "../connection/config-file.ts";
import { noteOnce } from "../output/output.ts";
import {
  readSettings,
  type SettingName,
  type SettingValues,
  settingReaders,
} from "../serve/settings.ts";

/** The vendors' own variables are left to the adapters, which get `env`. @throws UsageError */
export function blobSettingsOf(settings: SettingValues, env: NodeJS.ProcessEnv): BlobSettings {
  const { text } = settingReaders(settings);
  const provided = (name: SettingName): string | undefined => text(name) || undefined;
  const size = (name: SettingName): number => parseSize(text(name), name);
  size("s3-max-part-size");
  return {
    env,
    s3Sse: encryptionByS3(text("s3-sse")),
    s3KmsKeyId: provided("s3-kms-key-id"),
    awsRegion: provided("aws-region"),
    awsKmsKeyId: provided("aws-kms-key-id"),
    azureKey: provided("azure-key"),
    azureEndpoint: provided("azure-endpoint"),
    azureSasToken: provided("azure-sas-token"),
    azureSasTokenFile: tokenFileOf(settings, env),
    bufferBytesMax: size("s3-encrypt-buffer-budget"),
    retry: retryOf(settings),
    // A server logs the endpoint itself when it opens the store.
    onEndpoint: () => {},
  };
}

/** For commands; most have no flags for these settings. @throws UsageError */
export function commandBlobSettings(
  config: LoadedConfig,
  env: NodeJS.ProcessEnv,
  flags: Partial<Record<SettingName, string>> = {},
): BlobSettings {
  return { ...blobSettingsOf(readSettings({ flags, env, config }), env), onEndpoint: noteOnce };
}

/** The file wins over a token from the same source, but not over one from a stronger source. */
function tokenFileOf(settings: SettingValues, env: NodeJS.ProcessEnv): string | undefined {
  const { "azure-sas-token-file": file, "azure-sas-token": token } = settings;
  const order = ["flag", "env", "file", "default"];
  if (token.text !== "" && order.indexOf(token.source) < order.indexOf(file.source)) return;
  return expandHome(file.text.trim(), env) || undefined;
}

function encryptionByS3(text: string): BlobSettings["s3Sse"] {
  if (text === "") return undefined;
  if (/^aes256$/i.test(text)) return "AES256";
  if (/^(aws:)?kms$/i.test(text)) return "aws:kms";
  if (/^(aws:)?kms:dsse$/i.test(text)) return "aws:kms:dsse";
  throw new UsageError(`s3-sse "${text}" must be AES256, aws:kms or aws:kms:dsse`);
}

/** Only what is set, since the defaults depend on the kind of store. */
function retryOf(settings: SettingValues): Partial<RetryPolicy> {
  const { text, whole } = settingReaders(settings);
  const retry: { -readonly [Name in keyof RetryPolicy]?: number } = {};
  if (text("storage-retry-attempts") !== "") retry.attempts = whole("storage-retry-attempts", 1);
  for (const [field, name] of [
    ["baseDelayMs", "storage-retry-base-delay"],
    ["maxDelayMs", "storage-retry-max-delay"],
  ] as const) {
    if (text(name) !== "") retry[field] = parseTimeLimit(text(name), name);
  }
  if ((retry.baseDelayMs ?? 0) > (retry.maxDelayMs ?? Number.POSITIVE_INFINITY)) {
    throw new UsageError("storage-retry-max-delay must not be below storage-retry-base-delay");
  }
  const growth = text("storage-retry-multiplier");
  if (!/^\d+(\.\d+)?$/.test(growth) || Number(growth) < 1) {
    throw new UsageError(`storage-retry-multiplier "${growth}" must be a number of at least 1`);
  }
  return { ...retry, multiplier: Number(growth) };
}
