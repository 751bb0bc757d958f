import { overviewLeasesMax } from "../api/observation.ts";
import { UsageError } from "../api/usage-error.ts";
import { BaseCommand } from "../cli/base-command.ts";
import { Flags } from "../cli/flags.ts";
import { topLoop } from "../features/watch/cli/top.ts";
import { parseTimeLimit, parseWhole } from "../platform/values.ts";

/** Faster polling would load the server without being readable. */
const refreshMsMin = 250;

export default class Top extends BaseCommand {
  static override summary = "Show held keys, queues and transactions as a live table";
  static override description =
    "Sorted by expiry by default. Plain text: on a terminal it is redrawn in place, elsewhere " +
    "one table follows the other. --json prints one object a line.";
  static override examples = [
    "lockd top",
    "lockd top --once -n billing -n jobs",
    "lockd top --filter worker-7 --order name --refresh 5s",
    "lockd top --once --json | jq .counts",
  ];
  static override flags = {
    namespace: Flags.string({
      char: "n",
      multiple: true,
      description: "only this namespace; repeatable; default all",
    }),
    filter: Flags.string({ description: "only keys or owners that contain this" }),
    order: Flags.string({
      options: ["expiry", "name"],
      default: "expiry",
      description: "order of the keys",
    }),
    limit: Flags.string({ description: "keys, at most 200; default: 20, or as many as fit" }),
    refresh: Flags.string({ default: "2s", description: "refresh interval, at least 250ms" }),
    once: Flags.boolean({ description: "one table, then end" }),
  };

  override async run(): Promise<void> {
    const { flags } = await this.parse(Top);
    const refreshMs = parseTimeLimit(flags.refresh, "--refresh");
    if (refreshMs < refreshMsMin) {
      throw new UsageError(`--refresh ${flags.refresh} is below ${refreshMsMin}ms`);
    }
    const request = { namespaces: flags.namespace, filter: flags.filter, order: flags.order };
    const provided = flags.limit === undefined ? undefined : parseWhole(flags.limit, "--limit", 0);
    const isDrawn = process.stdout.isTTY && !flags.once && !flags.json;
    const fitting = () => (isDrawn ? Math.min(process.stdout.rows, overviewLeasesMax) : 0);
    const limit = () => provided ?? Math.max(20, fitting());
    const call = this.interruptibleCall();
    const { lockd } = await this.connect();
    await topLoop({
      poll: () => lockd.observation.overview({ ...request, limit: limit() }, call),
      refreshMs: flags.once ? undefined : refreshMs,
      asJson: flags.json,
      signal: call.signal,
    });
  }
}
