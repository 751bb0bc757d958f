/** `--tls-cert`, `--tls-key` and `--tls-ca` of a client, which together stand for a bundle. */
import path from "node:path";
import { UsageError } from "../../api/usage-error.ts";
import { expandHome } from "../../platform/files/home-directory.ts";
import { firstGiven } from "../../platform/values.ts";
import { separateBundle, type TlsSetting, tlsSettings } from "../../security/separate-files.ts";
import { variableOf } from "./config-file.ts";

type TlsFlags = Readonly<Partial<Record<TlsSetting | "bundle", string>>>;

const clientVariableOf = (setting: TlsSetting): string => variableOf(`client-${setting}`);

/** The bundle that the flags name, each completed by its variable. @throws invalid_option */
export function tlsFilesIn(flags: TlsFlags, env: NodeJS.ProcessEnv): string | undefined {
  const hasFlags = tlsSettings.some((setting) => flags[setting]);
  const pathOf = (setting: TlsSetting) => {
    const text = firstGiven(flags[setting], env[clientVariableOf(setting)]);
    return text && path.resolve(expandHome(text, env));
  };
  return separateBundle(pathOf, hasFlags ? (setting) => `--${setting}` : clientVariableOf);
}

/** The value that `--bundle` gets from the three flags, if they are given. @throws UsageError */
export function bundleOfTlsFlags(flags: TlsFlags, env: NodeJS.ProcessEnv): string | undefined {
  const given = tlsSettings.find((setting) => flags[setting]);
  if (given === undefined) return undefined;
  if (flags.bundle) throw new UsageError(`give --bundle or --${given}, not both`);
  return tlsFilesIn(flags, env);
}
