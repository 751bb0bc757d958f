import { BaseCommand } from "../cli/base-command.ts";
import { optionalArg } from "../cli/flags.ts";
import { writeResult } from "../cli/output/output.ts";
import { asLines } from "../cli/output/plain-text.ts";

export default class Connect extends BaseCommand {
  static override summary =
    "Get a client certificate with a token, and use that server from now on";
  static override description =
    "The token comes from `lockd tc invite --client` on the server's machine, and works once. " +
    "The private key is made here, and saved with the certificate as <config-dir>/client.pem. " +
    "The server becomes the current context; other bundles and contexts are kept. A new token " +
    "for the same client renews its certificate. If the server has a standby, name both with " +
    "--server, or your jobs end when that server does.";
  static override examples = [
    "lockd connect eu.example.org:9341/cp9fw…2hte",
    "lockd connect --server locks-a,locks-b <token.txt",
  ];
  static override args = { token: optionalArg("the token; default LOCKD_TOKEN, else stdin") };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(Connect);
    const { tokenInput } = await import("../features/islands/cli/setup/setup-flags.ts");
    const token = await tokenInput(args.token, process.env);
    const { connectClient } = await import("../features/islands/cli/setup/connect-client.ts");
    const servers = this.input.typed.has("server") ? flags.server : undefined;
    const { json, lines } = await connectClient(token, servers, process.env, this.interruptible());
    await writeResult(flags, json, asLines(lines));
  }
}
