/** The recipes on the pages about transactions, and applications to put around them. */
import { expect } from "vitest";
import { pages } from "./pages.ts";

const page = ["docs/guides/transactions.md", "docs/reference/transactions.md"]
  .map((name) => pages().get(name))
  .join("\n");
const blocks = [...page.matchAll(/```ts\n([\s\S]*?)```/g)].map(([, code = ""]) => code);

export function block(words: string): string {
  return (
    blocks.find((code) => code.includes(words)) ?? expect.unreachable(`no recipe has ${words}`)
  );
}

/** `setUp` makes `db` from `connectionString`. */
export const orms = {
  "Prisma 8": {
    imports: `import * as builder from "@prisma/orm-postgres/contract-builder";
      import postgres, { type PostgresTransactionContext } from "@prisma/orm-postgres/runtime";`,
    setUp: `const contract = builder.defineContract(
        { requiredCapabilities: [...builder.postgres15, ...builder.postgresDriver] },
        ({ field, model, type }) => {
          const fields = { id: field.column(type.Int()).id() };
          return { models: { Order: model("Order", { fields }).sql({ table: "orders" }) } };
        },
      );
      const db = postgres({ contract, url: connectionString, verifyContractSignature: false });`,
    end: "db.close()",
  },
  Knex: {
    imports: `import knex, { type Knex } from "knex";`,
    setUp: `const db = knex({ client: "pg", connection: connectionString });`,
    end: "db.destroy()",
  },
  TypeORM: {
    imports: `import { DataSource, type EntityManager, EntitySchema } from "typeorm";`,
    setUp: `const columns = { id: { type: Number, primary: true } };
      const Order = new EntitySchema<{ id: number }>({ name: "orders", columns });
      const db = new DataSource({ type: "postgres", url: connectionString, entities: [Order] });
      await db.initialize();`,
    end: "db.destroy()",
  },
  Sequelize: {
    imports: `import { DataTypes, Sequelize, type Transaction } from "sequelize";`,
    setUp: `const db = new Sequelize(connectionString, { logging: false });
      const columns = { id: { type: DataTypes.INTEGER, primaryKey: true } };
      const Order = db.define("orders", columns, { timestamps: false });`,
    end: "db.close()",
  },
};
