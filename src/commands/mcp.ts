import path from "node:path";
import { BaseCommand } from "../cli/base-command.ts";
import { clientValue } from "../cli/connection/config-file.ts";
import { clientConfig } from "../cli/connection/mode.ts";
import { Flags, keyFlags } from "../cli/flags.ts";
import { note, noteWriter } from "../cli/output/output.ts";
import { closeTimeoutOf } from "../cli/run/run-options.ts";
import { defaultOwner } from "../client/calls/call-options.ts";
import { firstGiven, parseTtlSeconds } from "../platform/values.ts";
import { SignalRelay } from "../runner/process/signals.ts";

export default class Mcp extends BaseCommand {
  static override summary = "Offer locks, notes and tasks to a coding agent, over MCP";
  static override description =
    "A server of the Model Context Protocol on standard input and output, which the agent's " +
    "program starts. It uses the same store, server and namespace as every other command, so an " +
    "agent and a script exclude each other. It renews the agent's locks and tasks, and gives " +
    "them back when its input ends or a signal stops it.";
  static override examples = ["lockd mcp", "lockd mcp -n shop --ttl 2m"];
  static override flags = {
    namespace: keyFlags.namespace,
    ttl: Flags.string({ description: "lease time; renewed while the agent runs", default: "30s" }),
  };

  override async run(): Promise<void> {
    const { flags } = await this.parse(Mcp);
    const ttlMs = parseTtlSeconds(flags.ttl, "--ttl") * 1_000;
    const closeTimeoutMs = closeTimeoutOf(flags["close-timeout"]);
    // Standard output belongs to the protocol, wherever the log is configured to go.
    const configured = clientValue(await clientConfig(this.input), "log_output");
    const log = firstGiven(flags["log-output"], configured)?.replace(/^(stdout|-)$/, "stderr");
    const input = { ...this.input, flags: { ...this.input.flags, "log-output": log } };
    const { lockd: transport } = await this.connect({ ...input, isLongRunning: true });
    // A server has a default namespace of its own. The call also fails early on a wrong setting.
    const address = { namespace: firstGiven(flags.namespace), key: "mcp" };
    const { namespace } = await transport.status(address, this.call);
    const { serveMcp } = await import("../features/mcp/mcp-server.ts");
    if (process.stdin.isTTY) note("lockd mcp: waiting for an MCP client on standard input");
    // Other commands exit as soon as nobody reads their output. This one first frees its locks.
    process.stdout.removeAllListeners("error");
    const owner = `${defaultOwner()} in ${path.basename(process.cwd())}`;
    const session = { version: this.context.version, stopped: new SignalRelay().waiting };
    const warn = noteWriter(false, "lockd mcp");
    await serveMcp({ transport, namespace, owner, ttlMs, closeTimeoutMs, warn, ...session });
    this.exitWithin();
  }
}
