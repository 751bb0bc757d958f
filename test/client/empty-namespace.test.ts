/** A program whose tenant's name is empty must not work in the default namespace. */
import { expect, test } from "vitest";
import { defineQueue, openLockd, startConsumers } from "../../src/index.ts";

test.each(["", " "])("every kind of call refuses the namespace %j", async (namespace) => {
  await using lockd = await openLockd({ store: "mem://" });
  await lockd.enqueue("mails", "kept");
  const calls: (() => unknown)[] = [
    () => openLockd({ store: "mem://", namespace }),
    () => lockd.queues.purgeMessages("mails", { namespace }),
    () => lockd.enqueue("mails", "other", { namespace }),
    () => lockd.acquire("k", { namespace }),
    () => lockd.load("k", { namespace }),
    () => lockd.withLease({ namespace, key: "k" }, () => {}),
    () => lockd.transaction((t) => t.acquire({ namespace, key: "k" })),
    () => lockd.getNamespaceConfig(namespace),
    () => defineQueue(lockd, "mails", { namespace }),
    () => startConsumers(lockd, [{ queue: "mails", namespace, handler() {} }]),
  ];
  for (const call of calls) {
    await expect((async () => await call())(), String(call)).rejects.toMatchObject({
      code: "invalid_namespace",
    });
  }
  expect(await Array.fromAsync(lockd.queues.peek("mails"))).toHaveLength(1);
});
