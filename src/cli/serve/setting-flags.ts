/** The server's settings as flags. They stand apart, so that reading a setting loads no oclif. */
import type { Interfaces } from "@oclif/core";
import { parseSwitch } from "../../platform/values.ts";
import { variableOf } from "../connection/config-file.ts";
import { Flags, globalFlags } from "../flags.ts";
import { retiredSettings } from "./retired-settings.ts";
import {
  flagNameOf,
  joinFlag,
  type ServerSetting,
  type SettingName,
  serverSettings,
} from "./settings.ts";

const shortFlags: Readonly<Partial<Record<SettingName, "b" | "n">>> = {
  bundle: "b",
  "default-namespace": "n",
};

/** Flags have no default: `readSettings` applies it, to track each value's source. */
function flagOf(name: SettingName, [value, help, options]: ServerSetting) {
  const shown = value === "" ? "" : `; default ${value}`;
  const description = `${help}${shown} [env: ${variableOf(name)}]`;
  const hidden = help.startsWith("accepted for existing");
  if (typeof value === "boolean") return Flags.boolean({ description, hidden, allowNo: true });
  if (name === joinFlag.setting) {
    return Flags.string({ description, multiple: true, multipleNonGreedy: true, aliases: [name] });
  }
  const short = shortFlags[name];
  const char = short === undefined ? {} : { char: short };
  return Flags.string({ ...char, ...(options && { options: [...options] }), description, hidden });
}

export const retiredFlags = Object.fromEntries(
  Object.entries(retiredSettings).map(([name, parse]) => {
    const common = { description: "has no effect", hidden: true };
    return [name, parse === parseSwitch ? Flags.boolean(common) : Flags.string(common)];
  }),
);

export const serveFlags = Object.fromEntries(
  serverSettings.map(([name, setting]) => [flagNameOf(name), flagOf(name, setting)]),
) as Record<Exclude<SettingName, "tc-join"> | "join", Interfaces.Flag<unknown>>;

/** All flags of `serve`; help shows only those that say how to reach a shared store. */
export const storeFlags = Object.fromEntries(
  Object.entries({ ...serveFlags, ...retiredFlags })
    .filter(([name]) => !Object.hasOwn(globalFlags, name))
    .map(([name, flag]) => {
      const hidden = !/^(s3-(sse|kms)|aws-|azure-|ha-lease)/.test(name);
      return [name, { ...flag, hidden }];
    }),
) as Interfaces.FlagInput;
