/**
 * The type checker runs these tests: each line below `@ts-expect-error` is a wrong use that must
 * not compile. The functions are never called.
 */
import type pg from "pg";
import * as v from "valibot";
import { expectTypeOf, test } from "vitest";
import { z } from "zod";
import {
  type Database,
  defineQueue,
  type Lockd,
  type Queue,
  startConsumers,
} from "../../../src/index.ts";

type Mail = { to: string };
type Receipt = { id: number };

interface Program {
  readonly lockd: Lockd;
  readonly mails: Queue<Mail, Receipt>;
  readonly shop: Database<pg.PoolClient>;
  readonly t: pg.PoolClient;
}

const mail: Mail = { to: "a" };
const receipt: Receipt = { id: 1 };

test("a producer gives the payload's type, and a waiter gets the result's", () => {
  expectTypeOf(async ({ lockd, mails, shop, t }: Program) => {
    await mails.enqueueMany([{ payload: mail, unique: "a" }], { priority: 1 });
    await lockd.transaction((tx) => mails.in(tx.on("us")).enqueue(mail));
    await shop.transaction((tx) => mails.in(tx).enqueueMany([{ payload: mail }]));
    await mails.in(shop, t).enqueue(mail);
    // @ts-expect-error a wrong type
    await mails.enqueue({ to: 1 });
    // @ts-expect-error a missing field
    await mails.enqueue({});
    // @ts-expect-error an unknown field
    await mails.enqueue({ to: "a", cc: "b" });
    // @ts-expect-error a job has no name
    await mails.enqueue("welcome", mail);
    // @ts-expect-error an option of another library
    await mails.enqueue(mail, { attempts: 3 });
    // @ts-expect-error the payload needs its field
    await mails.enqueueMany([mail]);
    // @ts-expect-error one key would merge the jobs
    await mails.enqueueMany([{ payload: mail }], { unique: "all" });
    // @ts-expect-error a wrong payload in a transaction
    await lockd.transaction((tx) => mails.in(tx).enqueue({ to: 1 }));
    // @ts-expect-error a wrong payload for the outbox
    await mails.in(shop, t).enqueue({ to: 1 });
    // @ts-expect-error a database needs its transaction
    mails.in(shop);
    // @ts-expect-error a client is no transaction
    mails.in(lockd);
    // @ts-expect-error the outbox gives no id
    (await mails.in(shop, t).enqueue(mail)).messageId;
    // @ts-expect-error a wider queue would take wrong payloads
    mails satisfies Queue<object>;
    return await mails.wait((await mails.enqueue(mail)).messageId);
  }).returns.resolves.toEqualTypeOf<Receipt>();
});

test("a handler gets the payload, must return the result, and has a tx only if it asks", () => {
  expectTypeOf(({ lockd, mails, shop }: Program, maybe: boolean) => {
    mails.work(({ payload }) => {
      expectTypeOf(payload).toEqualTypeOf<Mail>();
      return receipt;
    });
    mails.work(({ tx }) => tx.acquire("k").then(() => receipt), { transaction: true, workers: 2 });
    mails.work(({ tx }) => tx.sql((db) => db.query("").then(() => receipt)), { database: shop });
    // @ts-expect-error a wrong result
    mails.work(async () => ({ id: "1" }));
    // @ts-expect-error no result
    mails.work(async () => {});
    // @ts-expect-error an unknown field
    mails.work(({ payload }) => ({ id: payload.id }));
    // @ts-expect-error no transaction
    mails.work(({ tx }) => tx && receipt);
    // @ts-expect-error perhaps no transaction
    mails.work(({ tx }) => tx && receipt, { transaction: maybe });
    // @ts-expect-error no database
    mails.work(({ tx }) => tx.sql(() => receipt), { transaction: true });
    // @ts-expect-error an option of another library
    mails.work(() => receipt, { concurrency: 2 });
    // @ts-expect-error a typed job ends with its handler
    mails.work(() => receipt, { settle: "manual" });
    startConsumers(lockd, [
      { queue: "a", transaction: true, handler: ({ tx }) => tx.acquire("k") },
      // @ts-expect-error only its neighbour has a transaction
      { queue: "b", handler: ({ tx }) => tx },
    ]);
  }).toBeFunction();
});

test("a schema gives the types of its input and output", () => {
  expectTypeOf(async ({ lockd }: Program) => {
    const at = z.string().transform((text) => new Date(text));
    const dated = defineQueue(lockd, "z", { schema: z.object({ at, n: z.number().default(1) }) });
    await dated.enqueue({ at: "2030" });
    dated.work(({ payload }) => expectTypeOf(payload).toEqualTypeOf<{ at: Date; n: number }>());
    // @ts-expect-error the output is not the input
    await dated.enqueue({ at: new Date() });
    const schema = v.object({ n: v.pipe(v.string(), v.transform(Number)) });
    const counted = defineQueue(lockd, "v", { schema });
    counted.work(({ payload }) => expectTypeOf(payload.n).toEqualTypeOf<number>());
    // @ts-expect-error the output is not the input
    await counted.enqueue({ n: 1 });
    defineQueue<Mail, Receipt>(lockd, "m", { schema: z.object({ to: z.string().default("") }) });
    // @ts-expect-error the schema has another type
    defineQueue<{ to: number }>(lockd, "m", { schema: z.object({ to: z.string() }) });
    // @ts-expect-error one key would merge all jobs
    defineQueue(lockd, "m", { unique: "all" });
  }).toBeFunction();
});
