/** The connections that the runner of `lockd run` and `lockd work` gets from the configuration. */
import { UsageError } from "../../api/usage-error.ts";
import type { CommandDatabase } from "../../runner/sql/command-database.ts";
import type { TxnIslands } from "../../runner/txn/txn-islands.ts";
import type { Connection } from "../connection/connect.ts";
import type { ConnectInput, Mode } from "../connection/mode.ts";
import { noDatabase, postgresVariable } from "../flags.ts";

/** A database that decides the commands' transactions. */
export interface RunnerDatabase {
  /** The flag, variable or key that names it. */
  readonly source: string;
  /** Opens it for `commands` transactions at once, calls `use`, and closes it. */
  open<T>(
    run: RunnerInput,
    commands: number,
    use: (database: CommandDatabase) => Promise<T>,
  ): Promise<T>;
}

/** Lets `use` connect to other islands, and afterwards closes those connections. */
export type WithIslands = <T>(run: RunnerInput, use: Use<T>) => Promise<T>;

export interface RunnerInput {
  readonly connection: Connection;
  /** For the connections to other islands. */
  readonly input: ConnectInput;
  /** Set if the transactions are distributed. */
  readonly withIslands: WithIslands | undefined;
  readonly database: RunnerDatabase | undefined;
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
  const { connection, withIslands, database } = run;
  const { mode } = connection;
  if (mode.kind === "inline" && /^mem/i.test(mode.storeUrl)) {
    throw new UsageError("nobody but this process sees a memory store; name another with --store");
  }
  // A nested run or worker would open a second transaction, which could wait for ours for ever. So
  // it gets a database only from a flag of its own.
  const isNamed = database !== undefined || run.input.typed.has("postgres");
  const env = isNamed ? { ...run.env, [postgresVariable]: noDatabase } : run.env;
  if (database === undefined) {
    return await (withIslands ? withIslands({ ...run, env }, use) : use({ modes: new Map(), env }));
  }
  if (withIslands !== undefined) {
    throw new UsageError(
      `${database.source} cannot be combined with islands: the database decides for one store; ` +
        `leave out --islands and KEY@ISLAND, or write --postgres ${noDatabase}`,
    );
  }
  return await database.open(run, commands, (opened) =>
    use({ modes: new Map(), env, database: opened }),
  );
}
