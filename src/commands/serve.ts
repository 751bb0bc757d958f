import { BaseCommand } from "../cli/base-command.ts";
import { Flags } from "../cli/flags.ts";
import { retiredFlags, serveFlags } from "../cli/serve/setting-flags.ts";
import { flagSettings } from "../cli/serve/settings.ts";

export default class Serve extends BaseCommand {
  static override summary = "Serve a store over HTTP, with mTLS if there is a server bundle";
  static override description =
    "Owns the store until SIGTERM or SIGINT, then drains and exits 0. Commands on this machine " +
    "that use the same disk store find the server by themselves. It reads its certificates, " +
    "denylist, rights and trust directory again when they change, and on SIGHUP.";
  static override examples = [
    "lockd serve --store disk:///var/lib/lockd",
    "lockd serve --bootstrap /etc/lockd --store disk:///var/lib/lockd",
    "lockd serve --self https://a:9341 --join https://a:9341,https://b:9341",
    "lockd serve --store mem:// --listen 127.0.0.1:0",
    "lockd serve --store disk:///srv/l --listen /run/lockd.sock --listen-proto unix",
  ];
  static override flags = {
    bootstrap: Flags.string({
      description:
        "first make the certificates and the config file that this directory lacks; then print " +
        "how to connect another machine",
    }),
    restored: Flags.boolean({
      description:
        "the store was restored from an older copy: it does not vote until the other islands " +
        "admit it again",
    }),
    ...serveFlags,
    ...retiredFlags,
  };

  override async run(): Promise<void> {
    const { flags } = await this.parse(Serve);
    const { serve } = await import("../cli/serve/serve.ts");
    process.exitCode = await serve({
      bootstrap: flags.bootstrap,
      config: flags.config,
      typed: flagSettings(flags),
      flags,
      isRestored: flags.restored === true,
      isImplicit: this.context.isImplicit === true,
      version: this.context.version,
    });
    this.exitWithin();
  }
}
