import { BaseCommand } from "../cli/base-command.ts";
import { clientConfig, selectMode } from "../cli/connection/mode.ts";
import { Flags } from "../cli/flags.ts";
import { writeResult } from "../cli/output/output.ts";
import {
  benchJson,
  benchmark,
  benchOptionsOf,
  benchText,
  requireYesForRemote,
} from "../features/diagnostics/cli/bench.ts";
import { measureNames } from "../features/diagnostics/embedded/bench.ts";

export default class Bench extends BaseCommand {
  static override summary = "Benchmark this store or server against the raw disk or bare HTTP";
  static override description =
    "Measures leases, updates, messages and transactions for --seconds each, with --clients " +
    "clients. The same run measures a baseline: raw synced writes in the store's directory or " +
    "bucket, or a bare HTTP server on this machine. Works in a namespace of its own and removes " +
    "its states and messages, also after Ctrl-C; run only one bench at a time. It loads the " +
    "server, and a cloud bills each request, so a server on another machine needs --yes.";
  static override examples = [
    "lockd bench",
    "lockd bench -s http://127.0.0.1:9341 --clients 64 --seconds 5",
    "lockd bench --store disk:///var/lib/lockd --only lease --only update --json",
  ];
  static override flags = {
    seconds: Flags.string({ default: "2", description: "time of each measurement, at most 60" }),
    clients: Flags.string({ default: "8", description: "concurrent clients, at most 256" }),
    only: Flags.string({
      multiple: true,
      options: [...measureNames],
      description: "only this measurement; repeatable",
    }),
    namespace: Flags.string({
      char: "n",
      default: "lockd-bench",
      description: "namespace of its keys and its queue; a client certificate needs rw on it",
    }),
    yes: Flags.boolean({ description: "allow a server on another machine" }),
  };

  override async run(): Promise<void> {
    const { flags } = await this.parse(Bench);
    const options = benchOptionsOf(flags);
    requireYesForRemote(selectMode(this.input, await clientConfig(this.input)), flags.yes);
    const { inlineStoreOf } = await import("../cli/store/store-options.ts");
    const log = (await inlineStoreOf(this.input))?.log;
    const signal = this.interruptible();
    const connection = await this.connect();
    const result = await benchmark(connection, { ...options, log }, signal);
    await writeResult(flags, benchJson(result), benchText(result));
  }
}
