/**
 * The script of a seed. It is made of what users write, with sleeps and stray commands between any
 * two steps: steps that are all random seldom get as far as a commit.
 */
import { Rng } from "../rng.ts";
import {
  type Address,
  type Naming,
  outerKeyName,
  type Script,
  type SiteKind,
  type Step,
} from "./script.ts";

/** Sleeps are multiples of this, so that no lease ends within 20 s after a command. */
const sleepSeconds = 40;
const ttlsSeconds = [30, 30, 60, 300];

/** Most seeds use a store that a server owns, where a command needs no TLS and no database. */
export function siteOf(seed: number): SiteKind {
  if (seed % 5 === 0) return "islands";
  return seed % 5 === 1 ? "store" : "served store";
}

export function scriptOf(seed: number): Script {
  const rng = new Rng(seed, "scripts");
  const site = siteOf(seed);
  const hasIslands = site === "islands";
  const flag = hasIslands ? "island" : "namespace";
  const setting: Setting = {
    site,
    addressFlag: rng.chance(hasIslands ? 0.85 : 0.25) ? flag : undefined,
    exportsTarget: rng.chance(0.3),
    // A client's default rights cover only the default namespace.
    exportedNamespace: !hasIslands && rng.chance(0.3) ? "shop" : undefined,
  };
  return { ...setting, steps: withOuterLock(new Generator(rng, setting).steps(), seed, setting) };
}

/** Of seven scripts, one runs under `lockd run`, and one under the `acquire` of its caller. */
function withOuterLock(steps: readonly Step[], seed: number, setting: Setting): readonly Step[] {
  const namespace = setting.exportedNamespace ?? "default";
  const key = { name: outerKeyName, namespace, island: "eu" } as const;
  const start = { kind: "acquire", key, ttlSeconds: 300 } as const;
  // A run without `--islands` refuses the keys of another island.
  if (seed % 7 === 3 && setting.addressFlag !== "island") {
    // A commit or rollback in the command frees the run's key only if that was changed.
    const change = { kind: "update", key, naming: "plain", mark: 99 } as const;
    const command = [...(seed % 3 === 0 ? [change] : []), ...withoutSleeps(steps)];
    return [{ kind: "run", start, steps: command, end: { kind: "commit" } }];
  }
  if (seed % 7 !== 4) return steps;
  const end = { kind: "release", key, naming: "plain", rollback: false, printsEnv: false } as const;
  return [start, { kind: "child", steps }, end];
}

/** A run renews its leases by real timers, which a skipped sleep would outrun. */
function withoutSleeps(steps: readonly Step[]): Step[] {
  return steps
    .filter(({ kind }) => kind !== "sleep")
    .map((step) => ("steps" in step ? { ...step, steps: withoutSleeps(step.steps) } : step));
}

type Setting = Omit<Script, "steps">;

class Generator {
  readonly #rng: Rng;
  readonly #setting: Setting;
  readonly #keys: readonly Address[];
  readonly #queues: readonly Address[];
  #lastKey: Address | undefined;
  #lastMark = 0;

  constructor(rng: Rng, setting: Setting) {
    this.#rng = rng;
    this.#setting = setting;
    const hasNamespaces = setting.addressFlag === "namespace";
    const home = { namespace: setting.exportedNamespace ?? "default", island: "eu" } as const;
    const away = {
      namespace: hasNamespaces ? "bank" : home.namespace,
      island: setting.addressFlag === "island" ? "us" : "eu",
    } as const;
    this.#keys = [
      { ...home, name: "anna" },
      { ...away, name: "bert" },
      { ...home, name: "carl" },
      { ...away, name: hasNamespaces ? "anna" : "dora" },
    ];
    this.#queues = [
      { ...home, name: "mails" },
      { ...away, name: "parcels" },
    ];
  }

  steps(): Step[] {
    const steps: Step[] = [];
    while (steps.length < 5) steps.push(...this.#part(0));
    return this.#disturbed(steps, this.#rng.pick([0, 0.1, 0.25]));
  }

  #part(depth: number): Step[] {
    const isTop = depth === 0;
    const kind = this.#rng.weighted({
      lock: 5,
      change: isTop ? 1 : 3,
      transaction: depth < 2 ? 4 - 3 * depth : 0,
      enqueue: isTop ? 0 : 2,
      consume: depth < 2 ? 1 : 0,
      child: isTop ? 0 : 4,
      jobs: isTop ? 0.5 : 0,
    });
    switch (kind) {
      case "lock":
        return this.#lock(() => (depth < 2 && this.#rng.chance(0.75) ? this.#part(depth + 1) : []));
      case "change":
        return this.#change();
      case "transaction":
        return this.#transaction(depth);
      case "enqueue":
        return [this.#enqueue(this.#rng.pick(this.#queues), this.#rng.chance(0.8))];
      case "consume":
        return this.#consume(depth);
      case "child":
        return [this.#child(this.#rng.chance(0.8) ? this.#lock(() => [], 0.5) : this.#change())];
      case "jobs":
        // The first job still holds its key when the second starts, as if it ran in the background.
        return [
          ...this.#lock(() => []),
          this.#child(this.#change()),
          this.#child(this.#lock(() => [])),
        ];
    }
  }

  #child(steps: readonly Step[]): Step {
    return { kind: this.#rng.chance(0.8) ? "child" : "subshell", steps };
  }

  #lock(inner: () => Step[], rollbackChance = 0.25): Step[] {
    const key = this.#nextKey();
    const steps = [this.#acquire(key)];
    if (this.#rng.chance(0.45)) steps.push(this.#update(key));
    steps.push(...inner());
    if (this.#rng.chance(0.25)) steps.push(this.#use(key));
    steps.push(this.#release(key, rollbackChance));
    // As a trap does.
    if (this.#rng.chance(0.15)) steps.push(this.#release(key, 0.5));
    return steps;
  }

  #change(key = this.#nextKey()): Step[] {
    return [this.#acquire(key), this.#update(key)];
  }

  #transaction(depth: number): Step[] {
    const rng = this.#rng;
    const spansIslands = this.#setting.site === "islands" && rng.chance(0.65);
    const key = this.#nextKey();
    const steps: Step[] = [{ kind: "begin", spansIslands }];
    if (rng.chance(0.25)) steps.push(...this.#part(2));
    steps.push(...this.#change(key));
    steps.push(...(rng.chance(0.4) ? this.#change() : this.#part(depth + 1)));
    const isRetried = rng.chance(0.15);
    if (isRetried) steps.push(this.#sleep());
    const end = rng.weighted({ commit: 6, rollback: 2, release: 2 });
    steps.push(end === "release" ? this.#release(key, 0.25) : { kind: end });
    if (!isRetried) return steps;
    if (rng.chance(0.3)) steps.push({ kind: "begin", spansIslands });
    return [...steps, ...this.#change(key), { kind: "commit" }];
  }

  #consume(depth: number): Step[] {
    const rng = this.#rng;
    const queue = rng.pick(this.#queues);
    const steps = [this.#enqueue(queue, false)];
    steps.push({ kind: "dequeue", queue, joins: depth > 0 && rng.chance(0.6) });
    if (rng.chance(0.4)) steps.push(...this.#part(2));
    if (rng.chance(0.8)) {
      steps.push({ kind: "ack", queue: rng.chance(0.6) ? rng.pick(this.#queues) : undefined });
    }
    return steps;
  }

  #disturbed(steps: readonly Step[], sleepChance: number): Step[] {
    const rng = this.#rng;
    return steps.flatMap((step) => {
      const key = rng.pick(this.#keys);
      const result: Step[] = [
        "steps" in step ? { ...step, steps: this.#disturbed(step.steps, sleepChance) } : step,
      ];
      if (rng.chance(sleepChance)) {
        result.push(this.#sleep());
        if (rng.chance(0.4)) result.push({ kind: "rival", key });
      }
      if (rng.chance(0.06)) result.push(rng.chance(0.5) ? this.#use(key) : this.#release(key, 0.3));
      return result;
    });
  }

  #nextKey(): Address {
    return this.#rng.pick(this.#keys.filter((key) => key !== this.#lastKey));
  }

  #naming(key: Address): Naming {
    const hasIslands = this.#setting.addressFlag === "island";
    return this.#rng.weighted({
      plain: key === this.#lastKey ? 10 : 2,
      name: 8,
      flags: 1,
      variables: 1,
      "no island": hasIslands ? 2 : 0,
      "wrong island": hasIslands ? 2 : 0,
    });
  }

  #sleep(): Step {
    return { kind: "sleep", seconds: sleepSeconds * this.#rng.pick([1, 1, 2, 8]) };
  }

  #acquire(key: Address): Step {
    this.#lastKey = key;
    return { kind: "acquire", key, ttlSeconds: this.#rng.pick(ttlsSeconds) };
  }

  #update(key: Address): Step {
    this.#lastMark += 1;
    return { kind: "update", key, naming: this.#naming(key), mark: this.#lastMark };
  }

  #use(key: Address): Step {
    const kind = this.#rng.pick(["update", "get", "keepalive"] as const);
    if (kind === "update") return this.#update(key);
    const naming = this.#naming(key);
    if (kind === "get") return { kind, key, naming };
    const ttlSeconds = this.#rng.chance(0.5) ? this.#rng.pick(ttlsSeconds) : undefined;
    return { kind, key, naming, ttlSeconds };
  }

  #release(key: Address, rollbackChance: number): Step {
    const rollback = this.#rng.chance(rollbackChance);
    const printsEnv = this.#rng.chance(0.2);
    return { kind: "release", key, naming: this.#naming(key), rollback, printsEnv };
  }

  #enqueue(queue: Address, joins: boolean): Step {
    this.#lastMark += 1;
    return { kind: "enqueue", queue, joins, mark: this.#lastMark };
  }
}
