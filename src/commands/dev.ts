import { BaseCommand } from "../cli/base-command.ts";
import { Flags } from "../cli/flags.ts";
import { dashboardFlags, dashboardSettings, requireTerminal } from "../cli/observe/dashboard.ts";
import { addSamples, linesToTry, sampleNamespace } from "../cli/observe/samples.ts";
import { note } from "../cli/output/output.ts";
import { readSettings } from "../cli/serve/settings.ts";

export default class Dev extends BaseCommand {
  static override summary = "Try things out: a server in memory, with the dashboard";
  static override description =
    'The dashboard begins with sample data in the namespace "sample", and lines to type in ' +
    "another shell. Nothing is saved: quitting stops the server and discards its data.";
  static override examples = ["lockd dev", "lockd dev --listen 127.0.0.1:0", "lockd dev --no-tui"];
  static override flags = {
    ...dashboardFlags,
    listen: Flags.string({ default: "127.0.0.1:9341", description: "address of the server" }),
    tui: Flags.boolean({
      description: "show the dashboard",
      allowNo: true,
      default: true,
    }),
    samples: Flags.boolean({
      description: "begin with sample data; on unless --no-tui",
      allowNo: true,
    }),
  };

  protected override async run(): Promise<void> {
    const { flags } = await this.parse(Dev);
    const { refreshMsMin } = await import("../tui/limits.ts");
    // The data is disposable, so the dashboard is writable by default.
    const write = flags.readonly !== true;
    const options = dashboardSettings({ ...flags, write }, refreshMsMin);
    if (flags.tui) requireTerminal("--no-tui");
    const config = { path: undefined, values: {} };
    const logLevel = flags.tui ? "none" : "info";
    const own = { store: "mem://", listen: flags.listen, "log-level": logLevel };
    const settings = readSettings({ flags: { ...own, "drain-grace": "0s" }, env: {}, config });
    const { serveOptionsOf } = await import("../cli/serve/serve-options.ts");
    const { runServer } = await import("../cli/serve/serve.ts");
    const { openTelemetry } = await import("../platform/telemetry.ts");
    const { lockdSource } = await import("../tui/source/lockd-source.ts");
    const { capabilitiesOf } = await import("../tui/terminal.ts");
    const terminal = capabilitiesOf(process.env, flags["screen-reader"]);
    const { version } = this.context;
    const logMode = process.env.LOCKD_LOG_MODE === "json" ? "json" : "console";
    // The dashboard must show the samples, whatever -n says.
    const [shown = sampleNamespace] = flags.tui ? options.namespaces : [];
    // Scripts that start a server with --no-tui expect an empty one, and only its log.
    const namespace = (flags.samples ?? flags.tui) ? shown : undefined;
    const nodeOptions = serveOptionsOf(settings, process.env, { isPlain: true });
    process.exitCode = await runServer(nodeOptions, {
      version,
      telemetry: openTelemetry({ level: logLevel, mode: logMode }),
      config,
      task: async ({ lockd, server }) => {
        const [label = "dev"] = server.endpoints;
        if (namespace !== undefined) await addSamples(lockd, namespace);
        const tips = linesToTry(label, namespace);
        if (!flags.tui) {
          if (namespace !== undefined && logMode === "console")
            for (const text of ["try in another shell:", ...tips]) note(text);
          return new Promise<number>(() => {});
        }
        const about = { mode: "server", store: "mem://", version } as const;
        const sources = [{ label, source: lockdSource(lockd, about) }];
        const { runDashboard } = await import("../tui/main.tsx");
        return runDashboard({ sources, options: { ...options, tips }, terminal });
      },
    });
  }
}
