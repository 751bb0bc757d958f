/** The rows about locks under contention and about `modify`, and their targets. */
import { type Crowd, directoryTurns } from "../support/directory-turns.ts";
import { versionOfBuild } from "../support/options.ts";
import type { Figures, Row, Settings } from "./comparison.ts";
import { contendedLoads } from "./contended-loads.ts";
import { type Contender, handOversOf, interleaved, rateOf, wantedOf } from "./interleaved.ts";
import { withPackages } from "./packages.ts";
import { lockdOnPostgres, postgres, postgresOnLoopback } from "./postgres.ts";
import { delayed, embedded, etcd, lockd, lockdOf, redis, type Service } from "./services.ts";
import { syncsPerTurn } from "./syncs.ts";

const callers = 32;
const redisForPackages = withPackages(redis);

/** Every load has a library to compile, so all get the whole warm-up. */
const ofLibraries = (contenders: Readonly<Record<string, Contender>>): Row["measure"] =>
  interleaved(contenders, () => true);

/** The servers of the contended lock, each reached through `via`. */
function contendersVia(via: (service: Service) => Service): Record<string, Contender> {
  const served = via(lockd);
  return {
    "save-and-release": [served, handOversOf("contendedSaveAndRelease", callers)],
    "advisory-lock": [via(postgresOnLoopback), handOversOf("contendedAdvisoryLock", callers)],
    save: [served, handOversOf("contendedSave", callers)],
    modify: [served, handOversOf("contendedModify", callers)],
    etcd: [via(etcd), handOversOf("contendedEtcd", callers)],
    redlock: [via(redisForPackages), handOversOf("contendedRedlock", callers)],
  };
}

function contendedComparisons(atLeast: number): Row["comparisons"] {
  const others = ["save", "modify", "modify-one-client", "embedded", "etcd", "redlock"];
  return [
    { of: "save-and-release", to: "advisory-lock", atLeast },
    ...others.map((of) => ({ of, to: "advisory-lock" })),
  ];
}

/** For contenders that have no baseline, and so need not be interleaved. */
function oneAfterAnother<Case>(
  cases: Readonly<Record<string, Case>>,
  roundsOf: (one: Case, settings: Settings) => Promise<readonly Figures[]>,
): Row["measure"] {
  return async (settings) => {
    const rounds: Record<string, Figures>[] = [];
    for (const [name, one] of wantedOf(cases, settings)) {
      for (const [at, figures] of (await roundsOf(one, settings)).entries()) {
        rounds[at] = { ...rounds[at], [name]: figures };
      }
    }
    return rounds;
  };
}

const crowds: Readonly<Record<string, Crowd>> = {
  "key-2": { waiters: 2 },
  "key-20": { waiters: 20 },
  "slots-2": { waiters: 2, slots: 3 },
  "slots-20": { waiters: 20, slots: 3 },
};

export const lockRows: Readonly<Record<string, Row>> = {
  contended: {
    title: `${callers} callers count up one key, on loopback`,
    unit: "hand-overs/s",
    measure: ofLibraries({
      ...contendersVia((service) => service),
      "modify-one-client": [lockd, handOversOf("contendedModifyOneClient", callers)],
      embedded: [embedded, handOversOf("contendedSaveAndRelease", callers)],
    }),
    comparisons: contendedComparisons(0.7),
  },
  "contended-delay": {
    title: `${callers} callers count up one key, with 1 ms added to each round trip`,
    unit: "hand-overs/s",
    measure: ofLibraries(contendersVia((service) => delayed(service, 1))),
    comparisons: contendedComparisons(1.4),
  },
  "contended-syncs": {
    title: `${callers} callers count up one key on a server; a count, so one round is enough`,
    unit: "syncs a turn",
    measure: oneAfterAnother(
      {
        "save-and-release": contendedLoads.contendedSaveAndRelease,
        save: contendedLoads.contendedSave,
        modify: contendedLoads.contendedModify,
      },
      async (workload) => [{ value: await syncsPerTurn(workload, callers) }],
    ),
    // The first grant has no release to share a write with, which the margin allows for.
    comparisons: [
      { of: "save-and-release", atMost: 1.02 },
      { of: "save", atMost: 2.02 },
    ],
  },
  modify: {
    title: "modify, a key for each caller; redlock with GET and SET; GET and compare-and-set",
    unit: "cycles/s",
    measure: ofLibraries({
      served: [lockd, rateOf("modify")],
      redlock: [redisForPackages, rateOf("redlock")],
      embedded: [embedded, rateOf("modify")],
      "compare-and-set": [redisForPackages, rateOf("redisCompareAndSet")],
      "served-after-another": [lockd, rateOf("modifyAfterAnother")],
    }),
    comparisons: [
      { of: "served", to: "redlock", atLeast: 1.4 },
      { of: "embedded", to: "redlock", atLeast: 2 },
      { of: "served-after-another", to: "redlock" },
      { of: "served", to: "compare-and-set" },
      { of: "embedded", to: "compare-and-set" },
      { of: "served-after-another", to: "compare-and-set" },
    ],
  },
  "modify-postgres": {
    title: "modify on a server with its store in PostgreSQL; lease rows there, through pg",
    unit: "cycles/s",
    measure: ofLibraries({
      served: [lockdOnPostgres, rateOf("modify")],
      "lease-rows": [postgres, rateOf("leaseRows")],
    }),
    comparisons: [{ of: "served", to: "lease-rows", atLeast: 2 }],
  },
  "directory-turns": {
    title: "without a server, from a release to the next process's grant; 2 or 20 processes wait",
    unit: "median ms",
    measure: oneAfterAnother(crowds, directoryTurns),
    comparisons: Object.keys(crowds).map((of) => ({ of, atMost: 20 })),
  },
  "other-build": {
    title: "withLease, loadOr, save on a server; the same with another build's client and server",
    unit: "cycles/s",
    measure: async (settings) => {
      const { otherBuild } = settings;
      if (versionOfBuild(otherBuild) === undefined) return [];
      console.log(`  other: ${otherBuild}`);
      return await ofLibraries({
        served: [lockd, rateOf("withLease")],
        other: [lockdOf(otherBuild), rateOf("withLeaseOfBuild")],
      })(settings);
    },
    comparisons: [{ of: "served", to: "other", atLeast: 0.97 }],
  },
};
