/** Finds conflicts between a server's flags and its config file that may surprise the user. */

import { expandStoreUrl } from "../../platform/files/home-directory.ts";
import { whileResponding } from "../../platform/files/mount-calls.ts";
import { realpath } from "../../platform/files/mount-files.ts";
import { withoutSecrets } from "../../platform/text.ts";
import { type LoadedConfig, serverValue } from "../connection/config-file.ts";
import { type SettingValues, settingReaders } from "./settings.ts";

/** The other store may be on a hung mount, which must not keep this server from starting. */
const resolveMsMax = 5_000;

export interface ConfigConflict {
  readonly problem: string;
  readonly fix: string;
}

export async function configConflictsOf(
  settings: SettingValues,
  config: LoadedConfig,
  env: NodeJS.ProcessEnv,
): Promise<ConfigConflict[]> {
  const { text, isOn } = settingReaders(settings);
  const found: ConfigConflict[] = [];
  const stores = [text("store"), serverValue(config, "store") ?? ""];
  const [served, inFile] = await Promise.all(
    stores.map((url) => storeIdentity(url, env).catch(() => undefined)),
  );
  if (served !== undefined && inFile !== undefined && served !== inFile) {
    const [own, other] = stores.map(withoutSecrets);
    found.push({
      problem:
        `this server serves ${own}, but local commands use ${other}, the store in ` +
        `${config.path}; two holders can get the same lock`,
      fix: `serve that store, or change its line there to: store: ${JSON.stringify(own)}`,
    });
  }
  const isNewAddress = ["flag", "env"].includes(settings.listen.source);
  const isSame = text("listen") === serverValue(config, "listen");
  if (
    isNewAddress &&
    !isSame &&
    settings["disable-mtls"].source === "file" &&
    isOn("disable-mtls")
  ) {
    found.push({
      problem: `${text("listen")} asks for no certificate, because ${config.path} turns mTLS off`,
      fix: "if that is not meant, change its line there to: disable-mtls: false",
    });
  }
  return found;
}

/** Identifies a store, however its URL is spelled. @throws invalid_store, UsageError */
export async function storeIdentity(url: string, env: NodeJS.ProcessEnv): Promise<string> {
  const { identityOf, parseStoreUrl } = await import("../../storage/store-url.ts");
  const store = parseStoreUrl(expandStoreUrl(url, env));
  if (store.kind === "memory") return "";
  if (store.kind !== "disk") return identityOf(store);
  const { directory } = store;
  return await whileResponding(directory, () => realpath(directory), resolveMsMax).catch(
    () => directory,
  );
}
