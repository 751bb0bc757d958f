/** Creates invitations on the machine that has the CA, for `tc invite` and `tc init`. */
import { existsSync } from "node:fs";
import { hostname } from "node:os";
import path from "node:path";
import { UsageError } from "../../../../api/usage-error.ts";
import { serverPathsIn } from "../../../../cli/auth/bundle-paths.ts";
import { loadConfig } from "../../../../cli/connection/config-file.ts";
import type { ConnectInput } from "../../../../cli/connection/mode.ts";
import { serverUrls } from "../../../../cli/context.ts";
import { listenAddressOf } from "../../../../cli/serve/listener-options.ts";
import { readSettings, type SettingValues } from "../../../../cli/serve/settings.ts";
import { shellWord, withoutToken } from "../../../../platform/text.ts";
import { createInvitation } from "../../client/invite.ts";
import { endpointInput } from "../cluster-servers.ts";

type Invitee = Pick<
  Parameters<typeof createInvitation>[0],
  "kind" | "name" | "claims" | "isCoordinator" | "validForMs"
>;

/** Returns the JSON of `tc invite`. `self` replaces the server's own URL. @throws UsageError */
export async function invite({ flags, typed, env }: ConnectInput, invitee: Invitee, self?: string) {
  const { kind, name } = invitee;
  const servers = serverUrls(typed.has("server") ? flags.server : undefined).join();
  const config = await loadConfig(flags.config, env);
  const settings = readSettings({ flags: { self }, env, config });
  const directory = path.dirname(serverPathsIn(settings, env).bundle());
  if (kind !== "client" && settings["island-name"].text === "") {
    if (!existsSync(path.join(directory, "ca.pem"))) {
      throw new UsageError(
        `there is no ca.pem in ${directory}; run this on the machine that has it, where ` +
          "lockd tc init made the first island, or set LOCKD_CONFIG_DIR to its directory",
      );
    }
    const client = `to invite a client, say lockd tc invite --client ${name}`;
    throw new UsageError(
      "this server has no island-name in its config file. If it is in a cluster already, write " +
        "`island-name: NAME` and `self: URL` there, and restart it; if not, run lockd tc init " +
        `NAME first, with the --store that has its data; ${client}`,
    );
  }
  const { token, expiresAtMs } = await createInvitation({
    ...invitee,
    directory,
    endpoint: endpointInput(settings.self.text || selfAt(settings), "--self"),
    witness: kind === "client" ? undefined : withoutToken(settings["tc-witness"].text) || undefined,
    nowMs: Date.now(),
  });
  const more = kind === "standby" ? " --store STORE_URL --storage-key FILE" : "";
  const word = shellWord(token);
  const connect = `lockd connect ${word}${servers && ` --server ${shellWord(servers)}`}`;
  const command = kind === "client" ? connect : `lockd tc join ${word}${more}`;
  return { kind, name, token, command, expires_at_unix: Math.floor(expiresAtMs / 1000) };
}

/** The URL of a server that listens there. @throws UsageError */
export function selfAt(settings: SettingValues): string {
  const address = listenAddressOf(settings, true);
  if (address.proto === "unix" || address.port === 0) {
    throw new UsageError("other machines need an address with a fixed port; see --listen, --self");
  }
  const { host, port } = address;
  const name = ["", "0.0.0.0", "::"].includes(host) ? hostname() : host;
  return endpointInput(`https://${name.includes(":") ? `[${name}]` : name}:${port}`, "self");
}
