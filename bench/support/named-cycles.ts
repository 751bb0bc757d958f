/** The cycles by name, so that a child process can be given one as an argument. */
import { systemRandom } from "../../src/platform/random.ts";
import { contendedLoads } from "../peers/contended-loads.ts";
import { backlogs as everydayBacklogs, everydayLoads } from "../peers/everyday-loads.ts";
import { libraryLoads } from "../peers/library-loads.ts";
import { modifyLoads } from "../peers/modify-loads.ts";
import { outboxBacklogs, outboxLoads } from "../peers/outbox-loads.ts";
import { peerLoads } from "../peers/peer-loads.ts";
import { webSocketLoads } from "../peers/websocket-loads.ts";
import type { Measured } from "./children.ts";
import { type Cycle, commit, commitBoth, publicGet, threeCalls, twoCalls } from "./cycles.ts";
import { drive, driveBacklog, type LoadOptions, overHttp } from "./load.ts";

const random = systemRandom();
const state = JSON.stringify({ balance: 100, note: "x".repeat(100) });
const changed = (round: number): string => state.replace("100", String(100 + (round % 10)));

const apart: Cycle = async (connection, lane, round) => {
  await commit(connection, `apart/${lane}a`, changed(round));
  await commit(connection, `apart/${lane}b`, changed(round));
};

const jointly: Cycle = async (connection, lane, round) => {
  const keys = [`joint/${lane}a`, `joint/${lane}b`] as const;
  await commitBoth(connection, { txnId: random.xid(), keys, state: changed(round) });
};

export const namedCycles = {
  threeCalls: overHttp(threeCalls),
  twoCalls: overHttp(twoCalls),
  publicGet: overHttp(publicGet),
  apart: overHttp(apart),
  jointly: overHttp(jointly),
  ...everydayLoads,
  ...contendedLoads,
  ...modifyLoads,
  ...libraryLoads,
  ...webSocketLoads,
  ...peerLoads,
  ...outboxLoads,
} as const;

const backlogs = { ...everydayBacklogs, ...outboxBacklogs } as const;

export type CycleName = keyof typeof namedCycles | keyof typeof backlogs;

function isBacklog(name: CycleName): name is keyof typeof backlogs {
  return name in backlogs;
}

export function driveNamed(server: Omit<Measured, "stop">, name: CycleName, options: LoadOptions) {
  if (isBacklog(name)) return driveBacklog(server, backlogs[name], options);
  return drive(server, namedCycles[name], options);
}
