import { orUndefined } from "../../api/or-undefined.ts";
import { inFlag, kindArgs, verifyBundles } from "../../cli/auth/inspect-bundles.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { outputFlag, serverBundleFlag } from "../../cli/flags.ts";
import type { BundleFamily } from "../../security/bundle-file.ts";

export default class AuthVerify extends BaseCommand {
  static override summary = "Check that bundles work, and that the server would accept a client";
  static override description =
    "Checks key, signature, usage and validity of the bundles of the config directory, or of " +
    "--in. A client bundle must also come from a CA that the server trusts, and not revoked. " +
    "Exit code 11 when a bundle fails; an expiry in the near future is only a warning.";
  static override examples = [
    "lockd auth verify",
    "lockd auth verify server",
    "lockd auth verify client --in worker-1.pem --server-in /etc/lockd/server.pem",
  ];
  static override args = kindArgs;
  static override flags = {
    in: inFlag("file to check; may be repeated"),
    "server-in": serverBundleFlag,
    output: outputFlag("text", "json"),
  };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(AuthVerify);
    process.exitCode = await verifyBundles(
      args.kind as BundleFamily | undefined,
      flags,
      revokedElsewhere,
    );
  }
}

/** What was revoked on another island is only in the list of islands, and in the store. */
async function revokedElsewhere(directory: string): Promise<readonly string[]> {
  const { IslandFile } = await import("../../features/islands/storage/island-file.ts");
  return orUndefined(() => new IslandFile(directory).current.revoked) ?? [];
}
