/** The connections of `lockd run` and `lockd work` to the other islands of their transactions. */
import { type Connection, connect } from "../../../cli/connection/connect.ts";
import type { ConnectInput, Mode } from "../../../cli/connection/mode.ts";
import type { WithIslands } from "../../../cli/run/runner-connections.ts";
import { islandAddressOf, labelOf } from "../../../cli/txn/join-txn.ts";
import {
  type IslandConnector,
  type StoreConnection,
  TxnIslands,
} from "../../../runner/txn/txn-islands.ts";
import { connectIsland } from "./named-islands.ts";

export const withIslands: WithIslands = async ({ connection, input, env }, use) => {
  const modes = new Map<string, Mode>();
  const storeOf = ({ lockd, mode }: Connection): StoreConnection => {
    return { lockd, label: labelOf(mode), address: islandAddressOf(mode) };
  };
  const opened: Connection[] = [];
  const track = (other: Connection): Connection => {
    opened.push(other);
    return other;
  };
  const connector: IslandConnector = {
    home: storeOf(connection),
    connectByName: async (name) => {
      const other = track(await connectIsland(input, name));
      modes.set(name, other.mode);
      return storeOf(other);
    },
    connectByAddress: async ({ backendHash, ...address }) =>
      track(await connect(withAddress(input, address))).lockd,
    // Finds the bundle as `lockd txn commit` would.
    connectAsCoordinator: () =>
      connect({ ...input, takesTcBundle: true, needsTcBundle: true }).then(
        (other) => (track(other).credentials === undefined ? undefined : other.lockd),
        () => undefined,
      ),
  };
  try {
    return await use({ islands: new TxnIslands(connector), modes, env });
  } finally {
    await Promise.allSettled(opened.map(({ lockd }) => lockd.close()));
  }
};

/** `input` as if the user had typed the flags of `address` in place of the command's own. */
function withAddress(input: ConnectInput, address: StoreConnection["address"]): ConnectInput {
  const entries = Object.entries(address).filter(([, value]) => value !== undefined);
  const { server, store, bundle, ...others } = input.flags;
  const flags = { ...others, ...Object.fromEntries(entries), inline: address.server === undefined };
  return { ...input, flags, typed: new Set(entries.map(([name]) => name)) };
}
