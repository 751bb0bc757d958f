/**
 * A bundle that is three files: certificate, key and CA, as cert-manager and Vault deliver them.
 * Its name is their absolute paths joined by commas, and goes wherever a bundle's path does.
 */
import { LockdConfigError } from "../api/errors.ts";

/** The flags and settings that name the files, in the order of the bundle's name. */
export const tlsSettings = ["tls-cert", "tls-key", "tls-ca"] as const;

export type TlsSetting = (typeof tlsSettings)[number];

/**
 * The name of the bundle; undefined if no file is given. `pathOf` returns absolute paths.
 * @throws invalid_option if only some are given
 */
export function separateBundle(
  pathOf: (setting: TlsSetting) => string | undefined,
  nameOf: (setting: TlsSetting) => string,
): string | undefined {
  const paths = tlsSettings.map(pathOf);
  const missing = tlsSettings.filter((_, at) => paths[at] === undefined).map(nameOf);
  if (missing.length === paths.length) return undefined;
  if (missing.length === 0) return paths.join(",");
  const needed = `${tlsSettings.map(nameOf).join(", ")} go together`;
  throw new LockdConfigError("invalid_option", `${needed}; add ${missing.join(" and ")}`);
}

/** The paths of certificate, key and CA, or else the one path of an ordinary bundle. */
export function filesOfBundle(name: string): string[] {
  const paths = name.split(/,(?=\/)/);
  return paths.length === tlsSettings.length ? paths : [name];
}

export function isSeparate(name: string): boolean {
  return filesOfBundle(name).length > 1;
}
