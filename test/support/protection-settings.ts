import { protectionOptionsOf } from "../../src/cli/serve/protection-options.ts";
import { readSettings, type SettingName } from "../../src/cli/serve/settings.ts";

export type SettingFlags = Readonly<Partial<Record<SettingName, string>>>;

/** The guard and the load shedding of a server that is started with these settings. */
export function protectionOf(
  flags: SettingFlags = {},
  { file = {}, env = {}, isPlainLoopback = false } = {},
) {
  const settings = readSettings({ flags, env, config: { path: undefined, values: file } });
  return protectionOptionsOf(settings, { isPlainLoopback, consumersMax: 128 });
}
