/** Runs a statement in a transaction that the application has begun with its own driver. */
import { invalidOption } from "../../../../client/arguments/argument-checks.ts";
import { has, isPool, type PostgresSource } from "./driver.ts";
import { packed, type Row, unpacked } from "./packed-rows.ts";

// biome-ignore lint/suspicious/noExplicitAny: the library imports no driver, and none of its types
type Handle = any;

interface Driver {
  /** The methods by which its objects are known. */
  readonly methods: readonly string[];
  /** False for the object that stands for the whole pool, on which a statement commits alone. */
  readonly isTransaction: (t: Handle) => boolean;
  /** Resolves to the rows, or to a result that has them. */
  readonly query: (t: Handle, text: string) => PromiseLike<unknown>;
}

const drivers: Readonly<Record<string, Driver>> = {
  pg: {
    methods: ["query", "escapeLiteral"],
    isTransaction: () => true,
    query: (t, text) => t.query(text),
  },
  Drizzle: {
    methods: ["execute", "select", "transaction"],
    isTransaction: (t) => has(t, "rollback"),
    query: (t, text) => t.execute(text),
  },
  Kysely: {
    methods: ["executeQuery", "selectFrom"],
    isTransaction: (t) => t.isTransaction === true,
    query: (t, sql) => {
      const query = { kind: "RawNode", sqlFragments: [sql], parameters: [] };
      return t.executeQuery({ sql, query, parameters: [], queryId: { queryId: "lockd" } });
    },
  },
  "postgres.js": {
    methods: ["unsafe", "file"],
    isTransaction: (t) => has(t, "savepoint"),
    query: (t, text) => t.unsafe(text),
  },
  "Prisma 7": {
    methods: ["$queryRawUnsafe"],
    isTransaction: (t) => !has(t, "$connect"),
    query: (t, text) => t.$queryRawUnsafe(text),
  },
  "Prisma 8": {
    methods: ["query", "execute", "toSql"],
    isTransaction: (t) => t.invalidated === false,
    query: (t, text) => {
      const statement = t.raw.sql(Object.assign([text], { raw: [text] }));
      return t.query(statement.returnsRow({ lockd: "pg/text@1" }).build());
    },
  },
};

/** Runs one statement without parameters. */
export type Query = (text: string) => Promise<Row[]>;

export function notInTransaction(): Error {
  return invalidOption(
    "enqueue takes an open transaction of the database: the t of db.transaction(async (t) => …), " +
      "or a client of pg after BEGIN; await it before the transaction ends, or use lockd.enqueue",
  );
}

/** `source` serves for a driver that lockd does not know. @throws LockdConfigError */
export function queryIn(t: unknown, source: PostgresSource): Query {
  const known = Object.values(drivers).find(({ methods }) => has(t, ...methods));
  if (known?.isTransaction(t) === false || isPool(t) || Object(t) !== t) throw notInTransaction();
  const driver = known ?? source;
  if (isPool(driver)) {
    throw invalidOption(
      `enqueue takes a transaction of ${Object.keys(drivers).join(", ")}; for another driver, ` +
        "open the database by lockd.postgres({ transaction, query })",
    );
  }
  return async (statement) => {
    const text = packed(statement);
    const result = await driver.query(t, text);
    return unpacked(text, Array.isArray(result) ? result : Object(result).rows);
  };
}
