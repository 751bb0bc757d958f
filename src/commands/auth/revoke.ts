import path from "node:path";
import { loadServerPaths, resolveConfigPath } from "../../cli/auth/bundle-paths.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { Flags, optionalArg, outputFlag, serverBundleFlag } from "../../cli/flags.ts";
import { note, writeResult } from "../../cli/output/output.ts";
import { asLines } from "../../cli/output/plain-text.ts";
import { plainText } from "../../platform/text.ts";

export default class AuthRevoke extends BaseCommand {
  static override summary = "Revoke certificates by their serials";
  static override description =
    "Adds the serials to the denylist in the server bundle, and in every server*.pem beside it. " +
    "A running server applies it on SIGHUP, and closes those clients' connections. Servers " +
    "elsewhere need the same command. Exit code 1 when one of the bundles could not be changed.";
  static override usage = "auth revoke SERIAL... [FLAGS]";
  static override examples = [
    "lockd auth revoke 1d956cf1f7e56e24",
    "lockd auth revoke web-7/CN=worker-1#2f1c9a40d37be815",
    "lockd auth revoke 2F:1C:9A:40:D3:7B:E8:15 --server-in /etc/lockd/server.pem --no-propagate",
  ];
  static override strict = false;
  static override args = {
    serial: optionalArg(
      "whole, in hex, as lockd auth inspect shows; or an owner that ends with it",
    ),
  };
  static override flags = {
    "server-in": serverBundleFlag,
    out: Flags.string({ description: "file to write; default: that of --server-in" }),
    force: Flags.boolean({ description: "replace the file of --out if it exists" }),
    propagate: Flags.boolean({
      description: "change every server*.pem beside --server-in",
      allowNo: true,
      default: true,
    }),
    output: outputFlag("text", "json"),
  };

  protected override async run(): Promise<void> {
    const { flags, argv } = await this.parse(AuthRevoke);
    const { revoke, serialsOf, shortSerialNotes } = await import("../../security/revoke.ts");
    const { changeBundlesIn } = await import("../../storage/file-lock.ts");
    const serials = serialsOf(argv);
    const paths = await loadServerPaths(flags, process.env);
    const source = paths.bundle(flags["server-in"] ?? flags.bundle);
    const file =
      flags.out === undefined ? source : resolveConfigPath(flags.out, "a bundle", process.env);
    const target = { file, ifExists: flags.force || file === source ? "replace" : "fail" } as const;
    const done = await revoke(
      { serials, source, target, propagates: flags.propagate },
      changeBundlesIn,
    );
    const spread = `denylist propagated to ${done.propagated.length} server bundle(s)`;
    const text = asLines([`bundle updated: ${done.updated}`, ...(flags.propagate ? [spread] : [])]);
    await writeResult(flags, done, text);
    for (const reason of done.failures) note(`not changed: ${plainText(reason)}`);
    for (const line of shortSerialNotes(serials, path.dirname(source))) {
      note(`note: ${plainText(line)}`);
    }
    note("note: a running server applies this on SIGHUP");
    if (done.failures.length > 0) process.exitCode = 1;
  }
}
