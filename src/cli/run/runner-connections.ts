/** The connections that the runner of `lockd run` and `lockd work` gets from the configuration. */
import type { TxnResult } from "../../api/transactions.ts";
import { UsageError } from "../../api/usage-error.ts";
import { type NamedDatabase, noDatabase, withRecovery } from "../../features/sql/cli/postgres.ts";
import type { CommandDatabase } from "../../runner/sql/command-database.ts";
import type { IslandConnector, StoreConnection, TxnIslands } from "../../runner/txn/txn-islands.ts";
import { type Connection, connect } from "../connection/connect.ts";
import type { ConnectInput, Mode } from "../connection/mode.ts";
import { postgresVariable } from "../flags.ts";

export interface RunnerInput {
  readonly connection: Connection;
  /** For the connections to other islands. */
  readonly input: ConnectInput;
  readonly overIslands: boolean;
  readonly database: NamedDatabase | undefined;
  /** The base of the command's environment. */
  readonly env: NodeJS.ProcessEnv;
  readonly say: (text: string) => void;
}

/** What takes part in a command's transaction besides its own store. */
interface RunnerConnections {
  readonly islands?: TxnIslands | undefined;
  /** The modes of the islands that were named so far. */
  readonly modes: ReadonlyMap<string, Mode>;
  readonly database?: CommandDatabase | undefined;
  /** The base of the command's environment. */
  readonly env: NodeJS.ProcessEnv;
}

type Use<T> = (connections: RunnerConnections) => Promise<T>;

/**
 * Calls `use` with the islands or the database of up to `commands` transactions at once, and then
 * closes the connections that it has opened.
 * @throws UsageError for a store that the command could not reach, errors of the database
 */
export async function withConnections<T>(run: RunnerInput, commands: number, use: Use<T>) {
  const { connection, overIslands, database, say } = run;
  const { lockd, mode } = connection;
  if (mode.kind === "inline" && /^mem/i.test(mode.storeUrl)) {
    throw new UsageError("nobody but this process sees a memory store; name another with --store");
  }
  // A nested run or worker would open a second transaction, which could wait for ours for ever. So
  // it gets a database only from a flag of its own.
  const isNamed = database !== undefined || run.input.typed.has("postgres");
  const env = isNamed ? { ...run.env, [postgresVariable]: noDatabase } : run.env;
  if (database === undefined) {
    return await (overIslands ? withIslands({ ...run, env }, use) : use({ modes: new Map(), env }));
  }
  if (overIslands) {
    throw new UsageError(
      `${database.source} cannot be combined with islands: the database decides for one store; ` +
        `leave out --islands and KEY@ISLAND, or write --postgres ${noDatabase}`,
    );
  }
  const { CommandDatabase } = await import("../../runner/sql/command-database.ts");
  const onSettled = ({ txnId, state }: TxnResult) =>
    say(`settled transaction ${txnId}, which waited for the database: ${state}`);
  const options = { lockd, mode, transactions: commands, say, onSettled };
  return await withRecovery(database, options, async (recovery, forwarder) => {
    await Promise.all([recovery.start(), forwarder.start()]);
    const opened = new CommandDatabase(recovery);
    return await use({ modes: new Map(), env, database: opened }).finally(() => opened.close());
  });
}

async function withIslands<T>({ connection, input, env }: RunnerInput, use: Use<T>): Promise<T> {
  const modes = new Map<string, Mode>();
  const { TxnIslands } = await import("../../runner/txn/txn-islands.ts");
  const { connectIsland } = await import("../../features/islands/cli/named-islands.ts");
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
    return await use({ islands: new TxnIslands(connector), modes, env });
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
