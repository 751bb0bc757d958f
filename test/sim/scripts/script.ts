/** A shell script as data, and the command line of each of its steps. */

export type Island = "eu" | "us";

/** A key or a queue. A store without islands counts as `eu`. */
export interface Address {
  readonly name: string;
  readonly namespace: string;
  readonly island: Island;
}

/** How a command finds its lease. With `flags` and `variables`, the script has saved it itself. */
export type Naming = "plain" | "name" | "flags" | "variables" | "no island" | "wrong island";

export type LeaseStep = { readonly key: Address; readonly naming: Naming } & (
  | { readonly kind: "update"; readonly mark: number }
  | { readonly kind: "get" }
  | { readonly kind: "keepalive"; readonly ttlSeconds: number | undefined }
  | { readonly kind: "release"; readonly rollback: boolean; readonly printsEnv: boolean }
);

/** Each update and message has its own `mark`, by which an observer recognises it. */
export type CommandStep =
  | LeaseStep
  | { readonly kind: "acquire"; readonly key: Address; readonly ttlSeconds: number }
  | { readonly kind: "begin"; readonly spansIslands: boolean }
  | { readonly kind: "commit" }
  | { readonly kind: "rollback" }
  | {
      readonly kind: "enqueue";
      readonly queue: Address;
      readonly joins: boolean;
      readonly mark: number;
    }
  | { readonly kind: "dequeue"; readonly queue: Address; readonly joins: boolean }
  | { readonly kind: "ack"; readonly queue: Address | undefined };

/** `lockd run` around a script. The model sees its start as an acquire, and its end as a commit. */
export interface RunStep {
  readonly kind: "run";
  readonly start: CommandStep & { readonly kind: "acquire" };
  readonly steps: readonly Step[];
  readonly end: { readonly kind: "commit" };
}

/** The key of a `run` or `acquire` around a whole script. */
export const outerKeyName = "nightly";

export type Step =
  | CommandStep
  | RunStep
  | { readonly kind: "sleep"; readonly seconds: number }
  /** Another program takes the key if it is free, which resolves an expired transaction. */
  | { readonly kind: "rival"; readonly key: Address }
  | { readonly kind: "child" | "subshell"; readonly steps: readonly Step[] };

/** In the order in which they run: certificates must be issued before any time is skipped. */
export const siteKinds = ["islands", "store", "served store"] as const;

export type SiteKind = (typeof siteKinds)[number];

export interface Script {
  readonly site: SiteKind;
  /** The flag with which commands say where a key or queue is, if the script needs one. */
  readonly addressFlag: "namespace" | "island" | undefined;
  /** The user names the store or server in a variable that `acquire` also exports. */
  readonly exportsTarget: boolean;
  readonly exportedNamespace: string | undefined;
  readonly steps: readonly Step[];
}

export interface CommandLine {
  readonly id: string;
  /** A word or value that starts with `$` is a variable of the shell. */
  readonly words: readonly string[];
  readonly assignments?: Readonly<Record<string, string>>;
  readonly isEvaluated?: boolean;
}

/** The default of a lease and of a delivery, and how long an enqueue keeps a transaction open. */
export const defaultTtlSeconds = 30;

/** The variables in which a script saves a lease, by the variables that they are copied from. */
export function savedVariables({ namespace, name }: Address) {
  return {
    LOCKD_CLIENT_LEASE: `$${namespace}_${name}_lease`,
    LOCKD_CLIENT_FENCING_TOKEN: `$${namespace}_${name}_token`,
    LOCKD_CLIENT_TXN_ID: `$${namespace}_${name}_txn`,
  };
}

export function allSteps(steps: readonly Step[]): Step[] {
  return steps.flatMap((step) => {
    if (step.kind === "run") return [step.start, ...allSteps(step.steps)];
    return "steps" in step ? allSteps(step.steps) : [step];
  });
}

export function usesSavedLease(step: Step): step is LeaseStep & { naming: "flags" | "variables" } {
  return "naming" in step && (step.naming === "flags" || step.naming === "variables");
}

/** `suffix` is added to each name, so that scripts can share the islands. */
export function commandLine(step: CommandStep, script: Script, suffix = ""): CommandLine {
  const named = (address: Address): string[] => [
    address.name + suffix,
    ...addressWords(address, script),
  ];
  const joining = "joins" in step && step.joins ? ["--txn-id", "$LOCKD_CLIENT_TXN_ID"] : [];
  switch (step.kind) {
    case "acquire": {
      const words = [...named(step.key), "--ttl", `${step.ttlSeconds}s`, "--no-wait"];
      return { id: "acquire", words, isEvaluated: true };
    }
    case "begin":
      return { id: "txn:begin", words: step.spansIslands ? ["--islands"] : [], isEvaluated: true };
    case "commit":
    case "rollback":
      return { id: `txn:${step.kind}`, words: [] };
    case "enqueue":
      return { id: "enqueue", words: [...named(step.queue), "-d", `${step.mark}`, ...joining] };
    case "dequeue":
      return {
        id: "dequeue",
        words: [...named(step.queue), "--no-wait", ...joining],
        isEvaluated: true,
      };
    case "ack":
      return { id: "ack", words: step.queue ? [step.queue.name + suffix] : [] };
    default:
      return {
        id: step.kind,
        words: [...leaseWords(step, script, suffix), ...optionWords(step)],
        assignments: step.naming === "variables" ? savedVariables(step.key) : {},
        isEvaluated: step.kind === "release" && step.printsEnv,
      };
  }
}

function addressWords(address: Address, { addressFlag }: Script): string[] {
  return addressFlag === undefined ? [] : [`--${addressFlag}`, address[addressFlag]];
}

function leaseWords({ kind, key, naming }: LeaseStep, script: Script, suffix: string): string[] {
  if (naming === "plain") return [];
  const words = kind === "update" ? ["-k", key.name + suffix] : [key.name + suffix];
  if (naming === "no island") return words;
  if (naming === "wrong island") return [...words, "--island", key.island === "eu" ? "us" : "eu"];
  words.push(...addressWords(key, script));
  if (naming === "flags") {
    const saved = savedVariables(key);
    words.push("--lease", saved.LOCKD_CLIENT_LEASE);
    words.push("--fencing-token", saved.LOCKD_CLIENT_FENCING_TOKEN);
    words.push("--txn-id", saved.LOCKD_CLIENT_TXN_ID);
  }
  return words;
}

function optionWords(step: LeaseStep): string[] {
  const words: string[] = [];
  if (step.kind === "update") words.push("-d", `${step.mark}`);
  if (step.kind === "keepalive" && step.ttlSeconds) words.push("--ttl", `${step.ttlSeconds}s`);
  if (step.kind === "release" && step.rollback) words.push("--rollback");
  if (step.kind === "release" && step.printsEnv) words.push("--output", "env");
  return words;
}
