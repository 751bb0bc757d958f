/**
 * Input of `lockd tc join` and `lockd tc announce`, which introduce a running server to another.
 */

import type { IslandsStatus } from "../../api/islands.ts";
import type { Lockd } from "../../api/lockd.ts";
import { UsageError } from "../../api/usage-error.ts";
import { joinCluster, type WaitOptions } from "../../client/admin/cluster.ts";
import { SystemClock } from "../../platform/clock.ts";
import { loadServerPaths } from "../auth/bundle-places.ts";
import { endpointInput, serverInput } from "../connection/cluster-servers.ts";
import { connect } from "../connection/connect.ts";
import { IslandNames } from "../connection/island-names.ts";
import { type ConnectInput, inputAt } from "../connection/mode.ts";
import { Flags, type Given, serverBundleFlag } from "../flags.ts";
import { clusterFlags } from "./cluster-command.ts";

export const announceFlags = {
  self: Flags.string({ description: "the server that joins; default its self setting" }),
  "server-bundle": serverBundleFlag,
  ...clusterFlags,
};

export interface Announcement {
  readonly self: string;
  /** Connects to the server that receives the announcement. */
  readonly input: ConnectInput;
}

/** @throws UsageError */
export async function announcement(
  provided: ConnectInput,
  flags: Given<typeof announceFlags>,
): Promise<Announcement> {
  const text = flags.self ?? (await loadServerPaths(provided.flags, provided.env)).self();
  if (text === undefined) throw new UsageError("--self is required: the URL of the joining server");
  const self = endpointInput(text, "--self");
  const input = await serverInput(provided, flags);
  if (input.flags["disable-mtls"] === true && input.flags.server !== self) {
    throw new UsageError("joining another server needs mutual TLS; leave out --disable-mtls");
  }
  return { self, input };
}

/** Resolves when both servers are in one cluster. @throws tc_not_joined, with the reason */
export async function join(
  { self, input }: Announcement,
  other: Lockd,
  wait: Omit<WaitOptions, "clock">,
) {
  const { lockd: own } = await connect(inputAt(input, [self]));
  const withNames = async (text: string, status: IslandsStatus) =>
    (await IslandNames.of(input, { status })).inText(text);
  const options = { ...wait, self, withNames, clock: new SystemClock() };
  return await joinCluster(own, other, options).finally(() => own.close());
}
