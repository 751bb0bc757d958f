/** The base class of all commands: it parses flags, connects, and reports failures. */
import type { Interfaces } from "@oclif/core";
import { Command } from "@oclif/core/command";
import { Config } from "@oclif/core/config";
import { parse } from "@oclif/core/parser";
import { printJson } from "../api/json-text.ts";
import { UsageError } from "../api/usage-error.ts";
import { firstGiven, parseSwitch } from "../platform/values.ts";
import { isWindows, notOnWindows } from "../platform/windows.ts";
import { refuseBytes } from "../runner/process/raw-bytes.ts";
import { interruption } from "../runner/process/signals.ts";
import { noteEnvFile } from "./connection/config-file.ts";
import {
  type Connection,
  connect,
  otherTargetsAdvice,
  warnOfIgnoredIsland,
  warnOfIslandKeys,
} from "./connection/connect.ts";
import { useContextNamespace } from "./connection/contexts.ts";
import type { ConnectInput } from "./connection/mode.ts";
import { bundleOfTlsFlags } from "./connection/tls-files.ts";
import { exitNow } from "./exit.ts";
import { globalFlags } from "./flags.ts";
import { normalizeArgv, parseFailure } from "./grammar.ts";
import {
  failEvaluation,
  failEvaluationOnSignals,
  isEvaluated,
  ownWords,
} from "./output/eval-output.ts";
import { failureReport } from "./output/failure-report.ts";
import { note, noteLines, noteOnce } from "./output/output.ts";
import { Shell } from "./shell/shell.ts";
import { inheritedIsland } from "./shell/shell-rules.ts";

type ParserInput = Interfaces.Input<
  Interfaces.OutputFlags<Interfaces.FlagInput>,
  Interfaces.OutputFlags<Interfaces.FlagInput>,
  Interfaces.OutputArgs<Interfaces.ArgInput>
>;

/**
 * oclif mistakes a value such as `-bash: not found` for a flag. Such values get this prefix while
 * they are parsed; no real argument can contain a NUL.
 */
const valuePrefix = "\0";

/**
 * The parsed values without that prefix. A repeatable flag always gets a list, although it
 * arrives from the environment as one string.
 */
function unprefixedValues(
  parsed: Readonly<Record<string, unknown>>,
  defined: Readonly<Record<string, object>>,
): Record<string, unknown> {
  const bare = (one: unknown) => (typeof one === "string" ? one.replace(valuePrefix, "") : one);
  const entries = Object.entries(parsed).map(([name, value]) => {
    const flag = defined[name];
    const repeatable = flag !== undefined && "multiple" in flag && flag.multiple === true;
    return [name, repeatable ? [value].flat().map(bare) : bare(value)];
  });
  return Object.fromEntries(entries);
}

/**
 * Reads boolean flags from their environment variables, which accept more spellings than oclif
 * knows.
 */
function switchesIn(env: NodeJS.ProcessEnv, defined: Interfaces.FlagInput, typed: Set<string>) {
  const entries = Object.entries(defined).flatMap(([name, { type, env: variable = "" }]) => {
    const text = type === "boolean" && !typed.has(name) ? env[variable]?.trim() : undefined;
    return text ? [[name, parseSwitch(text, variable)]] : [];
  });
  return Object.fromEntries(entries) as Record<string, boolean>;
}

/**
 * Matches a flag that was passed empty and so counts as absent, which silently turns a safeguard
 * off.
 */
const safeguards = /^--(lease|fencing-token|txn-id|if-version|dedupe-key)=\s*$/;

function warnOfEmpty(words: readonly string[], defined: Interfaces.FlagInput): void {
  for (const word of words) {
    const [, name] = safeguards.exec(word) ?? [];
    // `dequeue` exports no transaction id outside a transaction, so an empty one is normal for ack,
    // nack and extend.
    if (name === undefined || (name === "txn-id" && "meta-etag" in defined)) continue;
    note(`warning: --${name} is empty, and counts as not given; is a variable not set?`);
  }
}

/** Other queues use the word "retries" for the attempts of a job. */
function noteRetriesOfJob(id: string, flags: Readonly<Record<string, unknown>>): void {
  if (!/^(enqueue|schedule:add|work)$/.test(id) || flags["max-attempts"] !== undefined) return;
  const retries = Number(flags.retries);
  if (!Number.isInteger(retries) || retries <= 0) return;
  const cure = `${id === "work" ? "enqueue it with" : "use"} --max-attempts ${retries + 1}`;
  note(`note: --retries repeats calls to a server; to retry a failed job that often, ${cure}`);
}

/** Commands that make many calls or follow a stream. */
const longRunningCommands: ReadonlySet<string> = new Set([
  "bench",
  "run",
  "subscribe",
  "top",
  "tui",
  "watch",
  "work",
]);

/**
 * Whether the client retries the calls of a command. Consumers have their own reconnect policy.
 * Probes, long-running commands and `tc` commands report a failure at once unless retries are
 * configured.
 */
function retryModeOf(id: string, typed: ReadonlySet<string>): ConnectInput["retryMode"] {
  if (id === "work" || id === "subscribe") return undefined;
  // A retry count from the environment or the config file is meant for scripts, and must not slow a
  // probe down.
  if (/^(check:|doctor$)/.test(id)) return typed.has("retries") ? "always" : undefined;
  return longRunningCommands.has(id) || id.startsWith("tc:") ? "if-configured" : "always";
}

/** Without `--namespace`, these mean all namespaces, or one that no server's setting changes. */
const withoutDefaultNamespace =
  /^(backup|bench|top|tui|dev|check:server|index:rebuild|(auth|tc|txn):.*)$/;

function usesDefaultNamespace(
  id: string,
  defined: Interfaces.FlagInput,
  { flags, args }: Record<"flags" | "args", Readonly<Record<string, unknown>>>,
): boolean {
  if (defined.namespace === undefined || withoutDefaultNamespace.test(id)) return false;
  if (id === "watch" && (flags.all || flags.txn)) return false;
  if (id === "queue:ls" && (args.queue ?? flags.queue) === undefined) return false;
  const { env } = process;
  // The flag of a queue's commands has two variables, so the parser reads neither.
  const inherited = defined.namespace.env
    ? []
    : [env.LOCKD_QUEUE_NAMESPACE, env.LOCKD_CLIENT_NAMESPACE];
  return firstGiven(String(flags.namespace ?? ""), ...inherited) === undefined;
}

export interface CommandContext {
  readonly id: string;
  readonly version: string;
  /** Invoked in the long form, `lockd client ...`. */
  readonly longForm: boolean;
  /** The command is `serve` only because none was named. */
  readonly isImplicit?: boolean;
}

/** Base of every command: global flags, connecting and error reporting. */
export abstract class BaseCommand extends Command {
  static override baseFlags = globalFlags;
  static override examples: string[] = [];
  static override flags: Interfaces.FlagInput = {};
  protected readonly context: CommandContext;
  /** Connection settings from the command line and the environment; set by `parse`. */
  protected input: ConnectInput = { flags: {}, typed: new Set(), env: process.env };
  protected readonly shell: Shell = new Shell(process.env);
  #connection: Connection | undefined;
  /** The keys on the command line; none if warnings are unwanted. */
  #keysToCheck: readonly string[] = [];
  #isSilent = false;

  /** oclif passes a loaded `Config`. `launch` passes a context, because loading one is slow. */
  constructor(argv: readonly string[], source: Config | CommandContext) {
    const isFromOclif = "root" in source;
    super([...argv], isFromOclif ? source : new Config({ root: "" }));
    this.context = isFromOclif
      ? { id: this.id ?? "", version: source.version, longForm: false }
      : source;
  }

  /** A command that oclif starts takes the same steps as one that `launch` starts. */
  protected override async _run<T>(): Promise<T> {
    return (await this.execute()) as T;
  }

  /** Runs the command; a failure is reported on stderr and in the exit code. Never rejects. */
  async execute(): Promise<void> {
    let isForShell = isEvaluated(this.context.id, this.argv);
    try {
      // For `run` and `work`, the arguments after `--` belong to the child and reach it unchanged.
      const startsProgram = this.context.id === "run" || this.context.id === "work";
      if (startsProgram && isWindows()) {
        const reason = "lockd cannot stop a command that has lost its lease";
        throw new UsageError(notOnWindows(`lockd ${this.context.id}`, reason));
      }
      refuseBytes(startsProgram ? ownWords(this.argv) : this.argv);
      const { baseFlags, flags, args } = this.constructor as typeof BaseCommand;
      const hasSettings = "listen-proto" in flags;
      this.argv = normalizeArgv(this.argv, {
        flags: { ...baseFlags, ...flags },
        args,
        hasSettings,
      });
      isForShell = isEvaluated(this.context.id, this.argv);
      if (isForShell) failEvaluationOnSignals();
      useContextNamespace(this.argv, process.env);
      try {
        await this.run();
      } finally {
        await this.#connection?.lockd.close();
      }
    } catch (error) {
      await this.reportFailure(error);
      if (isForShell) failEvaluation(Number(process.exitCode));
    }
  }

  /** Prints the error and sets the exit code. */
  protected async reportFailure(error: unknown, exitCode?: number): Promise<void> {
    const report = failureReport(parseFailure(error, this.context.id), this.context.id);
    // What follows `--` belongs to another program.
    const asJson = this.argv.find((word) => word === "--json" || word === "--") === "--json";
    process.exitCode = exitCode ?? report.exitCode;
    const json = { ...report.json, exit_code: process.exitCode };
    if (asJson) note(printJson(json));
    else noteLines(report.text);
    const lacksSetting = /^invalid_store|^no_client_bundle|^usage --store is required/;
    if (!asJson && lacksSetting.test(`${report.json.error} ${report.json.detail}`)) {
      noteEnvFile(process.env, /^LOCKD_/);
    }
    if (!asJson) for (const line of await otherTargetsAdvice(this.input, error)) note(line);
  }

  protected override async parse<
    F extends Interfaces.OutputFlags<Interfaces.FlagInput>,
    B extends Interfaces.OutputFlags<Interfaces.FlagInput>,
    A extends Interfaces.OutputArgs<Interfaces.ArgInput>,
  >(
    options: Interfaces.Input<F, B, A>,
    argv: readonly string[] = this.argv,
  ): Promise<Interfaces.ParserOutput<F, B, A> & { argv: string[] }> {
    const defined = { ...options.baseFlags, ...options.flags };
    // Read explicitly: a spread does not copy static members inherited from a base class.
    const { args, strict } = options;
    const input = { context: this, ...options, args, strict, flags: defined };
    const own = ownWords(argv);
    const prefixed = own.map((word) =>
      word.replace(/^--([\w-]+)=(?=-\D)/, (head, name: string) =>
        "options" in (defined[name] ?? {}) ? head : head + valuePrefix,
      ),
    );
    const words = [...prefixed, ...argv.slice(own.length)];
    const parsed = await parse(words, input as unknown as ParserInput);
    const typed = new Set(parsed.raw.flatMap((one) => (one.type === "flag" ? [one.flag] : [])));
    const flags = {
      ...unprefixedValues(parsed.flags, defined),
      ...switchesIn(process.env, defined, typed),
    };
    // For a server the three flags are settings, which may also come from its config file.
    const bundle = "listen-proto" in defined ? undefined : bundleOfTlsFlags(flags, process.env);
    if (bundle !== undefined) {
      Object.assign(flags, { bundle });
      typed.add("bundle");
    }
    if (!own.includes("--json")) warnOfEmpty(own, defined);
    const keys: unknown[] = [parsed.args.key, flags.key].flat();
    this.#isSilent = own.includes("--json") || flags.quiet === true;
    this.#keysToCheck = this.#isSilent ? [] : keys.filter((key) => typeof key === "string");
    const { id } = this.context;
    if (typed.has("retries") && !this.#isSilent) noteRetriesOfJob(id, flags);
    const retryMode = retryModeOf(id, typed);
    const isLongRunning = longRunningCommands.has(id);
    this.input = {
      flags,
      typed,
      env: process.env,
      commandId: id,
      usesDefaultNamespace: usesDefaultNamespace(id, defined, { flags, args: parsed.args }),
      isLongRunning,
      retryMode,
    };
    return { ...parsed, flags } as unknown as Interfaces.ParserOutput<F, B, A> & { argv: string[] };
  }

  /**
   * Connects to the store or server that the flags select. The connection is closed by the next
   * `connect`, or when the command ends.
   */
  protected async connect(input: ConnectInput = this.input): Promise<Connection> {
    const takesTcBundle = input.takesTcBundle ?? this.context.id.startsWith("txn:");
    const connection = await connect({ ...input, takesTcBundle });
    await this.#connection?.lockd.close();
    this.#connection = connection;
    this.#noteInheritedIsland(input);
    await warnOfIgnoredIsland(this.input, connection);
    await warnOfIslandKeys(this.#keysToCheck, input, connection);
    return connection;
  }

  /** A command about the shell's own lease, message or transaction is where its user expects. */
  #noteInheritedIsland(input: ConnectInput): void {
    const island = inheritedIsland(this.shell, input);
    const { id } = this.context;
    if (island === undefined || this.#isSilent || /^(txn:.*|n?ack|extend)$/.test(id)) return;
    const takesKey = "key" in (this.constructor as typeof BaseCommand).flags;
    const { leases } = this.shell.state;
    const isOwn = (key: string) => leases.some((one) => one.key === key && one.island === island);
    if (takesKey && id !== "acquire" && id !== "run" && this.#keysToCheck.every(isOwn)) return;
    noteOnce(`using island ${island}, as an earlier acquire did; --island names another`);
  }

  /**
   * Ends the process after `ms`, unless it has ended by then. What cannot be cancelled, such as an
   * export of traces or a call to a dead network disk, must not keep a finished command running.
   */
  protected exitWithin(ms = 100): void {
    setTimeout(() => exitNow(), ms).unref();
  }

  /** The command line without `lockd`, with each flag as `--name` or `--name=value`. */
  protected get words(): readonly string[] {
    return [...this.context.id.split(":"), ...this.argv];
  }

  /** One id for all requests of a command, to find them in the server's log. */
  protected get correlationId(): string | undefined {
    const provided = process.env.LOCKD_CLIENT_CORRELATION_ID?.trim() ?? "";
    return /^[\x20-\x7e]{1,128}$/.test(provided) ? provided : undefined;
  }

  /** Call options for a command that a signal may kill at once. */
  protected get call(): { readonly correlationId: string | undefined } {
    return { correlationId: this.correlationId };
  }

  /** Call options for a command that waits: SIGINT and SIGTERM abort the call cleanly. */
  protected interruptibleCall() {
    return { signal: this.interruptible(), correlationId: this.correlationId };
  }

  /** Aborts on SIGINT and SIGTERM with an `Interrupted`, so that waiting ends cleanly. */
  protected interruptible(): AbortSignal {
    return interruption();
  }
}
