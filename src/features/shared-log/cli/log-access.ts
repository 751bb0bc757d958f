/** The options with which a command opens a shared log, and reaches the server that owns it. */

import path from "node:path";
import type { LoadedConfig } from "../../../cli/connection/config-file.ts";
import type { ConnectInput, Mode, Variables } from "../../../cli/connection/mode.ts";
import { expiryNote, routeTo } from "../../../cli/connection/server-options.ts";
import { commandBlobSettings } from "../../../cli/store/blob-settings.ts";
import type { LocalLockdOptions } from "../../../embedded/local-options.ts";

interface LogAccess {
  readonly options: Pick<LocalLockdOptions, "log" | "needsPermit" | "ownerAccess">;
  readonly variables: Variables;
}

/**
 * @param provided `client` is the bundle that was named, if it is a client's
 * @throws UsageError
 */
export function logAccess(
  input: ConnectInput,
  config: LoadedConfig,
  provided: { readonly mode: Mode; readonly client: string | undefined },
): LogAccess {
  const { mode, client } = provided;
  // A server bundle only supplies the storage key here, and is never presented to a server.
  const asClient = { ...input, flags: { ...input.flags, bundle: client } };
  // A failure's JSON must remain all that is on stderr.
  const ports = input.typed.has("json") && !input.isLongRunning ? { outages: undefined } : {};
  const options: LogAccess["options"] = {
    log: { settings: commandBlobSettings(config, input.env), ports },
    // A command that holds a lease does not queue behind other writers, because its lease would run
    // down meanwhile.
    needsPermit: !isUnderLease(input),
    async ownerAccess(endpoint) {
      const server = { kind: "server", source: mode.source, endpoints: endpoint } as const;
      const { credentials, bundleAdvice } = await routeTo(asClient, config, server);
      return { credentials, bundleAdvice, onExpiring: expiryNote(input) };
    },
  };
  // The token's file must also be found after a `cd`.
  const file = options.log?.settings?.azureSasTokenFile;
  const variables = {
    ...(client !== undefined && { LOCKD_CLIENT_BUNDLE: client }),
    ...(input.flags["server-name"] && { LOCKD_CLIENT_SERVER_NAME: input.flags["server-name"] }),
    ...(file && /^[^/]/.test(file) && { LOCKD_AZURE_SAS_TOKEN_FILE: path.resolve(file) }),
  };
  return { options, variables };
}

/** The variables that name the lease of a key or a message. */
const leaseVariable = /^LOCKD_\w*LEASE(S|_ID)?$/;

function isUnderLease({ typed, env }: ConnectInput): boolean {
  return typed.has("lease") || Object.keys(env).some((name) => leaseVariable.test(name));
}
