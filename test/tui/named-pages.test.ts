/** `:key` and `:queue`, over a real engine. */
import { expect, onTestFinished, test } from "vitest";
import { testEngine } from "../support/test-engine.ts";
import { ClusterDriver } from "./support/cluster-driver.ts";
import { liveDashboard } from "./support/live-dashboard.ts";
import { sampleQueues } from "./support/sample-data.ts";

function site() {
  const { engine, clock } = testEngine();
  onTestFinished(() => engine.close());
  const dashboard = liveDashboard(engine, true, clock);
  const { driver, type } = dashboard;
  const hold = (namespace: string, key: string) =>
    engine.acquire({ namespace, key, owner: `in-${namespace}` });
  /** Presses `y`, and pastes what that has copied behind the command. */
  const copyTo = async (command: string) => {
    const [copy] = driver.type("y").asked();
    driver
      .type(`:${command} `)
      .dispatch({ kind: "pasted", text: copy?.kind === "copy" ? copy.text : "" });
    return await type("\r");
  };
  return { ...dashboard, engine, hold, copyTo };
}

test.for([
  ["default", "user:9"],
  ["shop", "orders/7"],
  ["shop", "default:orders/7"],
  ["shop", "two  blanks"],
  ["shop", "long/".repeat(100).concat("x")],
] as const)("what y copies in %s, :key finds: %s", async ([namespace, key]) => {
  const { hold, type, copyTo } = site();
  await hold(namespace, key);
  await hold("user", "9");
  await hold("default", "orders/7");
  await type("2", `/in-${namespace}\r`, "G");
  if (namespace === "default") await type(`:filter ${key}\r`);
  expect(await copyTo("key")).toMatch(
    new RegExp(`key ${namespace}/${key.slice(0, 9)}.*in-${namespace}`, "s"),
  );
});

test("a colon names the namespace if that has the key, and else belongs to the key", async () => {
  const { engine, hold, type } = site();
  expect(await type(":key user:9\r")).toContain("key user/9");
  const lease = await hold("default", "user:9");
  await engine.update({ ...lease, release: "commit" }, Buffer.from("1"));
  expect(await type(":key user:9\r")).toContain("key default/user:9");
  await hold("default", "a b:c");
  expect(await type(":key a b:c\r")).toContain("key default/a b:c");
  expect(await type(":key x y:z\r")).toContain("invalid_namespace");
  await hold("user", "9");
  expect(await type(":key user:9\r")).toContain("key user/9");
});

test.for([
  ["hooks", "default/hooks"],
  ["Mail", "shop/mail"],
  ["both", "default/both"],
  ["bank:both", "bank/both"],
  ["eu/never", "eu/never"],
] as const)(":queue %s opens %s, which can be paused", async ([name, id]) => {
  const { engine, type, notices } = site();
  for (const [namespace = "", queue = ""] of [
    ["shop", "mail"],
    ["bank", "both"],
    ["default", "both"],
  ]) {
    await engine.queues.enqueue({ namespace, queue }, Buffer.from("x"));
  }
  expect(await type("r", `:queue ${name}\r`)).toContain(`queue ${id}`);
  await type("P", "yes\r");
  expect(notices).toEqual([`paused ${id}`]);
});

test("what y copies, :queue finds", async () => {
  const { engine, type, copyTo } = site();
  for (const namespace of ["default", "shop"]) {
    await engine.queues.enqueue({ namespace, queue: "mail" }, Buffer.from("x"));
  }
  await type("3", "j");
  expect(await copyTo("queue")).toContain("queue shop/mail");
});

test("both go to the island of the row", () => {
  const driver = new ClusterDriver().hearsAll().reports("ap", { queues: sampleQueues.slice(3) });
  driver.type("/key-of-us\ry").type("y").asked();
  expect(driver.type(":key key-of-us\r").asked()).toMatchObject([{ kind: "detail", server: 1 }]);
  const { queue = "" } = sampleQueues[3] ?? {};
  expect(driver.type(`:queue ${queue}\r`).asked()).toMatchObject([{ kind: "detail", server: 2 }]);
});
