/** The tests that are too long for every run of CI, as steps with their minutes on two cores. */
import { npmMajors } from "../installation/ways.ts";
import { rotatedGroups } from "../tiers.ts";
import { interleave, type Step } from "./rotate.ts";

const topologyMinutes = {
  memory: 3,
  disk: 4,
  directory: 5,
  minio: 6,
  azurite: 6,
  mixed: 4,
  "3x3": 9,
  "5x2": 10,
};

const chaosMinutes = {
  kill: 2,
  transfer: 3,
  queue: 2,
  deployment: 5,
  restart: 3,
  counter: 1,
  log: 6,
  islands: 3,
  orders: 7,
};

const installationMinutes = { packed: 2, "git project": 5, "git global": 5 };

/** Each includes building the guest. */
const systemsMinutes = {
  nfs: 5,
  "nfs-requests": 3,
  "nfs-suites": 6,
  "nfs-failover": 5,
  "nfs-outage": 9,
  power: 8,
  "power-control": 4,
  compose: 9,
  systemd: 4,
};

// The tables of these tests must have the same keys, so none can be without a step.
export type TopologyName = keyof typeof topologyMinutes;
export type ChaosTest = keyof typeof chaosMinutes;
export type SystemsPart = keyof typeof systemsMinutes;

function stepsFor(minutesOf: Record<string, number>, commandOf: (name: string) => string): Step[] {
  return Object.entries(minutesOf).map(([name, minutes]) => ({
    command: commandOf(name),
    minutes,
  }));
}

export function stepsOf(seed: number): Step[] {
  return interleave([
    stepsFor(topologyMinutes, (name) => `npm run failover -- --topology ${name}`),
    stepsFor(systemsMinutes, (name) => `npm run test:systems -- ${name}`),
    npmMajors.flatMap((npm) =>
      stepsFor(installationMinutes, (from) => `npm run installations -- ${from} "npm ${npm}"`),
    ),
    stepsFor(chaosMinutes, (name) => {
      // On a shared log, ten cycles are a round of eight faults, which takes about two minutes.
      const cycles = name === "log" ? 30 : 100;
      return `npm run chaos -- --only ${name} --cycles ${cycles} --order-kills 100 --seed ${seed}`;
    }),
    [
      { command: "npm run sim -- --tier rotation", minutes: 3 },
      { command: `npm run sim -- --first ${seed}`, minutes: 5 },
      { command: "npm run model", minutes: 7 },
      { command: "npm run sim:scripts:long", minutes: 8 },
      { command: "npm run sim:scripts -- --compare", minutes: 3 },
    ],
    [
      { command: "npm run soak", minutes: 2 },
      // Two minutes check the sums, but are too short to show a slope of the heap.
      {
        command: `npm run soak:islands -- --seconds 120 --slope-max Infinity --seed ${seed}`,
        minutes: 3,
      },
      { command: "npm run test:ceph", minutes: 2 },
      { command: "npm run test:as-macos", minutes: 6 },
    ],
    rotatedGroups.map(({ files, minutes }) => ({
      command: `npm run unit -- ${files.join(" ")}`,
      minutes,
    })),
  ]);
}
