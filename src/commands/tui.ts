import { BaseCommand } from "../cli/base-command.ts";
import { connectEach } from "../cli/connection/connect.ts";
import { Flags } from "../cli/flags.ts";
import { dashboardFlags, dashboardSettings, requireTerminal } from "../cli/observe/dashboard.ts";
import { writeOut } from "../cli/output/output.ts";

export default class Tui extends BaseCommand {
  static override summary = "See what is stuck, and watch keys, queues and transactions";
  static override description =
    "Reads only, unless --write is given; press ? for help. Several servers stand side by side " +
    "with --each or --all-islands. --once prints one screen and needs no terminal.";
  static override examples = [
    "lockd tui",
    "lockd tui -s http://a:9341,http://b:9341 --each",
    "lockd tui --once --output json",
  ];
  static override flags = {
    ...dashboardFlags,
    each: Flags.boolean({ description: "watch every endpoint of --server by itself" }),
    "all-islands": Flags.boolean({ description: "watch every island of the config file" }),
    once: Flags.boolean({ description: "print one screen and exit; needs no terminal" }),
    output: Flags.string({
      char: "o",
      options: ["text", "json"],
      default: "text",
      description: "output format of --once",
    }),
  };

  protected override async run(): Promise<void> {
    const { flags } = await this.parse(Tui);
    const { refreshMsMin, serversMax } = await import("../tui/limits.ts");
    const { clientValue, loadConfig } = await import("../cli/connection/config-file.ts");
    const config = await loadConfig(flags.config, process.env);
    const queue = flags.queue ?? [clientValue(config, "tui.queues") ?? ""];
    const settings = dashboardSettings({ ...flags, queue }, refreshMsMin);
    if (!flags.once) requireTerminal("--once");
    // No client retries: the dashboard retries by itself and shows that it does.
    const input = { ...this.input, flags: { ...flags, retries: flags.retries ?? "-1" } };
    const { each = false, "all-islands": allIslands = false } = flags;
    const connections = await connectEach(input, { each, allIslands, max: serversMax });
    const { ownerProbes } = await import("../cli/observe/ha-report.ts");
    const probes = await Promise.all(connections.map(ownerProbes));
    try {
      const { lockdSource } = await import("../tui/source/lockd-source.ts");
      const { capabilitiesOf } = await import("../tui/terminal.ts");
      const sources = connections.map(({ label, lockd, mode, credentials }, at) => {
        const isInline = mode.kind === "inline";
        const store = isInline ? label : "";
        const version = isInline ? this.context.version : undefined;
        const isNarrow = settings.namespaces.length === 1 && credentials?.readable !== undefined;
        const eventsOf = isNarrow ? settings.namespaces[0] : undefined;
        const about = { mode: mode.kind, store, version, eventsOf, probes: probes[at] };
        return { label, source: lockdSource(lockd, about) };
      });
      const dashboard = { sources, options: settings };
      const terminal = capabilitiesOf(process.env, flags["screen-reader"]);
      if (flags.once) {
        const { renderOnce } = await import("../tui/once.ts");
        const output = flags.json || flags.output === "json" ? "json" : "text";
        const columns = process.stdout.columns ?? (Number(process.env.COLUMNS) || 100);
        await writeOut(await renderOnce({ ...dashboard, output, columns, ...terminal }));
        return;
      }
      const { runDashboard } = await import("../tui/main.tsx");
      process.exitCode = await runDashboard({ ...dashboard, terminal });
    } finally {
      const open = [...connections.map(({ lockd }) => lockd), ...probes];
      await Promise.allSettled(open.map((one) => one?.close()));
    }
  }
}
