/** The connections that the runner of `lockd run` and `lockd work` gets from the configuration. */
import { UsageError } from "../../api/usage-error.ts";
import type { IslandConnector, StoreConnection, TxnIslands } from "../../runner/txn/txn-islands.ts";
import { type Connection, connect } from "../connection/connect.ts";
import type { ConnectInput, Mode } from "../connection/mode.ts";

export interface RunnerInput {
  readonly connection: Connection;
  /** For the connections to other islands. */
  readonly input: ConnectInput;
  readonly overIslands: boolean;
  /** The base of the command's environment. */
  readonly env: NodeJS.ProcessEnv;
  readonly say: (text: string) => void;
}

/**
 * Calls `use` with the islands of a distributed transaction, or without for a local one, and then
 * closes the connections that it has opened. `modes` has those of the islands named so far.
 * @throws UsageError for a store that the command could not reach
 */
export async function withIslands<T>(
  { connection, input, overIslands }: RunnerInput,
  use: (islands: TxnIslands | undefined, modes: ReadonlyMap<string, Mode>) => Promise<T>,
): Promise<T> {
  const { mode } = connection;
  if (mode.kind === "inline" && /^mem/i.test(mode.storeUrl)) {
    throw new UsageError("nobody but this process sees a memory store; name another with --store");
  }
  const modes = new Map<string, Mode>();
  if (!overIslands) return await use(undefined, modes);
  const { TxnIslands } = await import("../../runner/txn/txn-islands.ts");
  const { connectIsland } = await import("../connection/named-islands.ts");
  const { islandAddressOf, labelOf } = await import("../txn/join-txn.ts");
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
    return await use(new TxnIslands(connector), modes);
  } finally {
    await Promise.allSettled(opened.map(({ lockd }) => lockd.close()));
  }
}

/** `input` as if the user had typed the flags of `address` in place of the command's own. */
function withAddress(input: ConnectInput, address: StoreConnection["address"]): ConnectInput {
  const entries = Object.entries(address).filter(([, value]) => value !== undefined);
  const { server, store, bundle, ...others } = input.flags;
  const flags = { ...others, ...Object.fromEntries(entries), inline: address.server === undefined };
  return { ...input, flags, typed: new Set(entries.map(([name]) => name)) };
}
