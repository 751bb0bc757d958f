/**
 * What `openLockd({ store: "default" })` opens: the store of a command without flags, found by the
 * commands' own code. This file is bundled by itself, so that no other program loads that code or
 * the YAML parser. It must not import oclif.
 */
import { LockdConfigError } from "../api/errors.ts";
import { reasonOf, UsageError } from "../api/usage-error.ts";
import type { LoadedConfig } from "../cli/connection/config-file.ts";
import { useContextNamespace } from "../cli/connection/contexts.ts";
import { ignoredStoreWarning } from "../cli/connection/ignored-store.ts";
import {
  type ConnectInput,
  clientConfig,
  defaultStoreUrl,
  locationText,
  maxTtlSecondsOf,
  selectMode,
} from "../cli/connection/mode.ts";
import { routeTo } from "../cli/connection/server-options.ts";
import { commandBlobSettings } from "../cli/store/blob-settings.ts";
import type { OwnerOptions } from "../embedded/owner-link.ts";
import { inlineKeys } from "../features/encryption/cli/inline-keys.ts";
import { homeStoreWarning } from "../platform/files/home-directory.ts";
import { firstGiven, parseSwitch } from "../platform/values.ts";
import type { BlobSettings } from "../ports/blob-settings.ts";
import type { EncryptionOptions } from "../ports/encryption-options.ts";

export interface DefaultStore {
  readonly store: string;
  readonly namespace: string | undefined;
  readonly maxTtlSeconds: number | undefined;
  readonly encryption: EncryptionOptions;
  /** Reads the settings that only a shared log needs. */
  readonly logAccess: () => Promise<LogAccess>;
  /** Set if the store probably excludes fewer processes than the user thinks. */
  readonly warning: string | undefined;
}

/** Plain data, because the thread that extends messages gets it too. */
interface LogAccess extends Pick<OwnerOptions, "credentials" | "bundleAdvice"> {
  readonly blobs: BlobSettings;
}

/** @throws LockdConfigError if commands use a server, or their settings are wrong */
export function defaultStore(): Promise<DefaultStore> {
  return storeOfCommands({ ...process.env }).catch(asConfigError);
}

/** A program has no command line, so it gets no usage error. */
function asConfigError(cause: unknown): never {
  if (!(cause instanceof UsageError)) throw cause;
  throw new LockdConfigError("invalid_option", `store "default": ${cause.message}`, { cause });
}

async function storeOfCommands(env: NodeJS.ProcessEnv): Promise<DefaultStore> {
  const input: ConnectInput = { flags: {}, typed: new Set(), env };
  const config = await clientConfig(input);
  const mode = selectMode(input, config);
  if (mode.kind === "server") {
    const server = `the server ${locationText(mode)} (${mode.source})`;
    throw new UsageError(`commands use ${server}, not a store; connect to it with createClient`);
  }
  useContextNamespace([], env);
  const { encryption, ignored: clientBundle } = await inlineKeys(input, config);
  const overridden = await ignoredStoreWarning({ ...input, isLongRunning: true }, config, mode);
  return {
    store: mode.storeUrl,
    namespace: firstGiven(env.LOCKD_CLIENT_NAMESPACE),
    maxTtlSeconds: maxTtlSecondsOf(env, config),
    encryption,
    warning: overridden ?? warningOf(mode.storeUrl, env),
    logAccess: () => logAccess(input, config, clientBundle).catch(asConfigError),
  };
}

function warningOf(store: string, env: NodeJS.ProcessEnv): string | undefined {
  if (/^mem/i.test(store)) return `the default store is ${store}, which only this process sees`;
  const warning = homeStoreWarning(env);
  return warning && store === defaultStoreUrl(env) ? warning : undefined;
}

async function logAccess(
  input: ConnectInput,
  config: LoadedConfig,
  bundle: string | undefined,
): Promise<LogAccess> {
  const { onEndpoint: _, ...blobs } = commandBlobSettings(config, input.env);
  const variable = "LOCKD_CLIENT_DISABLE_MTLS";
  const text = firstGiven(input.env[variable]);
  const flags = { bundle, ...(text && { "disable-mtls": parseSwitch(text, variable) }) };
  // The log's owner is not known yet, but only the scheme of its endpoint selects the bundle.
  const owner = { kind: "server", source: "default", endpoints: "https://owner" } as const;
  try {
    const { credentials, bundleAdvice } = await routeTo({ ...input, flags }, config, owner);
    return { blobs, credentials, bundleAdvice };
  } catch (error) {
    // A bad bundle matters only while a server owns the log.
    return { blobs, bundleAdvice: reasonOf(error) };
  }
}
