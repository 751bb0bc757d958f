/** Tells servers and commands, from the same settings, where to find storage keys. */

import path from "node:path";
import { defaultServerBundle, expandHome } from "../../platform/files/home-directory.ts";
import { firstGiven, parseSwitch } from "../../platform/values.ts";
import type { EncryptionOptions } from "../../ports/encryption-options.ts";
import { type LoadedConfig, serverValue, variableOf } from "../connection/config-file.ts";
import type { SettingValues } from "../serve/settings.ts";

/** A server passes its bundle, which may also be the default one. @throws UsageError */
export function encryptionOptionsOf(
  settings: SettingValues,
  env: NodeJS.ProcessEnv,
  bundle = settings.bundle.text.trim() || undefined,
): EncryptionOptions {
  const isOn = (name: keyof SettingValues): boolean => parseSwitch(settings[name].text, name);
  return {
    keyFile: keyFileOf(env, settings["storage-key-file"].text),
    bundle,
    defaultBundle: defaultServerBundle(env),
    disabled: isOn("disable-storage-encryption"),
    compress: isOn("storage-encryption-snappy"),
  };
}

export function keyFileOf(env: NodeJS.ProcessEnv, ...texts: (string | undefined)[]) {
  const text = firstGiven(...texts);
  return text && path.resolve(expandHome(text, env));
}

/**
 * For a command that opens a store itself. Reads no file, and not the table of server settings,
 * which every command would then have to load. @throws UsageError
 */
export function commandEncryption(input: {
  /** The bundle that the client's settings name; it may be a client bundle. */
  readonly bundle: string | undefined;
  readonly keyFile: string | undefined;
  readonly disabled: boolean | undefined;
  readonly env: NodeJS.ProcessEnv;
  readonly config: LoadedConfig;
}): EncryptionOptions {
  const { env, config } = input;
  const fromEnv = (key: string) => env[variableOf(key)];
  const fromFile = (key: string) => serverValue(config, key);
  const switchIn = (from: typeof fromEnv, key: string): boolean | undefined => {
    const text = from(key);
    return text === undefined || text === "" ? undefined : parseSwitch(text, key);
  };
  const disabledIn = (from: typeof fromEnv): boolean | undefined => {
    const isOn = switchIn(from, "storage-encryption");
    return isOn === undefined ? switchIn(from, "disable-storage-encryption") : !isOn;
  };
  const snappy = "storage-encryption-snappy";
  const keyFile = "storage-key-file";
  return {
    keyFile: keyFileOf(env, input.keyFile, fromEnv(keyFile), fromFile(keyFile)),
    bundle: [input.bundle, fromEnv("bundle") || fromFile("bundle")].flatMap((one) => one || []),
    defaultBundle: defaultServerBundle(env),
    disabled: input.disabled === true || (disabledIn(fromEnv) ?? disabledIn(fromFile)),
    // Only the flag decrypts backups: the user may have forgotten a setting in a file.
    decryptsBackups: input.disabled,
    compress: switchIn(fromEnv, snappy) ?? switchIn(fromFile, snappy),
  };
}
