/**
 * `withLease` for many keys at once over mutual TLS, against the same calls 500 at a time.
 *
 * node bench/burst.ts [--only this,other] [--calls 3000] [--lanes 500] [--limit 60] [--rounds 3]
 *   [--other-build DIRECTORY]
 *
 * Needs `npm run build`. The other build is the last release unless another is given.
 */
import { execFileSync, spawn } from "node:child_process";
import path from "node:path";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import { markdownTable, medianCell, rangeCell, rounded } from "./peers/comparison.ts";
import type { BurstPlan, BurstResult } from "./support/burst-client.ts";
import {
  exitOnSignals,
  lockdProgram,
  outputOf,
  scratchDirectory,
  startLockd,
} from "./support/children.ts";
import {
  chosenOf,
  otherBuildOption,
  positive,
  thisCheckout,
  versionOfBuild,
} from "./support/options.ts";

const { values } = parseArgs({
  options: {
    only: { type: "string" },
    calls: { type: "string", default: "3000" },
    lanes: { type: "string", default: "500" },
    limit: { type: "string", default: "60" },
    rounds: { type: "string", default: "3" },
    ...otherBuildOption,
  },
});
const calls = positive(values, "calls");
const lanes = positive(values, "lanes");
const limitMs = positive(values, "limit") * 1000;
const roundCount = positive(values, "rounds");

/** A client that has not ended this long after its limit is killed. */
const overtimeMsMax = 120_000;

const clientProgram = path.join(import.meta.dirname, "support/burst-client.ts");

interface Round {
  readonly inLanes: BurstResult;
  readonly atOnce: BurstResult;
}

/** On a new server and in a new process, so that neither is left with an earlier burst's work. */
async function measure(checkout: string, atOnce: number): Promise<BurstResult> {
  const flags = ["--bundle", path.join(certificates, "server.pem"), "--disable-storage-encryption"];
  const program = path.join(checkout, "bin/lockd.js");
  const server = await startLockd(`disk://${scratchDirectory()}`, flags, {}, program);
  const libraryUrl = pathToFileURL(path.join(checkout, "dist/index.js")).href;
  const bundlePath = path.join(certificates, "client.pem");
  const plan: BurstPlan = { libraryUrl, bundlePath, server, calls, atOnce, lanes, limitMs };
  const client = spawn(process.execPath, ["--no-warnings", clientProgram, JSON.stringify(plan)], {
    stdio: ["ignore", "pipe", "inherit"],
    timeout: limitMs + overtimeMsMax,
    killSignal: "SIGKILL",
  });
  const printed = await outputOf(client).finally(server.stop);
  console.error(`${checkout}, ${atOnce} at once: ${printed}`);
  return JSON.parse(printed);
}

function linesOf(title: string, rounds: readonly Round[]): string[][] {
  const cells = (results: readonly BurstResult[]): string[] => [
    // The worst round, which a median would hide.
    Math.min(...results.map((result) => result.succeeded)).toLocaleString("en"),
    ...(["seconds", "newConnections", "peakMegabytes", "cpuSeconds"] as const).map((figure) =>
      medianCell(results.map((result) => result[figure])),
    ),
  ];
  const ratios = rounds.map(({ inLanes, atOnce }) => atOnce.cpuSeconds / inLanes.cpuSeconds);
  const isCutShort = rounds.some(({ atOnce }) => atOnce.succeeded < calls);
  const ratio = `${rangeCell(ratios, "×")}${isCutShort ? ", unfinished" : ""}`;
  return [
    [title, `${rounded(lanes)} at a time`, ...cells(rounds.map((round) => round.inLanes)), "1×"],
    ["", "all at once", ...cells(rounds.map((round) => round.atOnce)), ratio],
  ];
}

exitOnSignals();
const builds = chosenOf(["this", "other"], values.only).flatMap((name) => {
  const checkout = name === "this" ? thisCheckout : path.resolve(values["other-build"]);
  const title = name === "this" ? "lockd" : versionOfBuild(checkout);
  return title === undefined ? [] : [{ title, checkout, rounds: [] as Round[] }];
});

const certificates = scratchDirectory();
for (const kind of ["ca", "server", "client"]) {
  const env = { ...process.env, LOCKD_CONFIG_DIR: certificates };
  execFileSync(lockdProgram, ["auth", "new", kind], { env, stdio: "pipe" });
}

for (let round = 0; round < roundCount; round += 1) {
  for (const { checkout, rounds } of builds) {
    const inLanes = await measure(checkout, lanes);
    rounds.push({ inLanes, atOnce: await measure(checkout, calls) });
  }
}

const head = [
  "",
  `${calls.toLocaleString("en")} calls`,
  "succeeded, worst round",
  "seconds",
  "new connections",
  "client's peak memory, MiB",
  "CPU, s",
  "CPU, ratio",
];
const lines = builds.flatMap(({ title, rounds }) => linesOf(title, rounds));
console.log(markdownTable([head, ...lines], 2));
