/** Browsing the stored keys of a real engine, through the reducer. */
import { expect, onTestFinished, test, vi } from "vitest";
import { failure } from "../../src/api/errors.ts";
import { cursorBefore, keyOfCursor } from "../../src/features/query/engine/query-request.ts";
import { runEffect } from "../../src/tui/effects.ts";
import { lockdSource } from "../../src/tui/source/lockd-source.ts";
import { searchOf } from "../../src/tui/view-model/browsing.ts";
import { testEngine } from "../support/test-engine.ts";
import { DashboardDriver } from "./support/driver.ts";

vi.mock("../../src/tui/limits.ts", async (original) => ({
  ...(await original<object>()),
  storedKeysPerPage: 3,
}));

const keys = ["a", "order", "orders-1", ...[1, 2, 3, 4].map((n) => `orders/${n}`), "orders0"];

async function browser(namespaces = ["default"]) {
  const { engine } = testEngine();
  onTestFinished(() => engine.close());
  for (const namespace of namespaces) {
    for (const [n, key] of keys.entries()) {
      const lease = await engine.acquire({ namespace, key, owner: "test" });
      const state = JSON.stringify({ n, text: `${namespace}  ${n}` });
      await engine.update({ ...lease, release: "commit" }, Buffer.from(state));
    }
  }
  const sources = [lockdSource(engine, { mode: "inline", store: "mem://", version: undefined })];
  const ignore = (): void => {};
  const idle = { quit: ignore, wake: ignore, watchIsland: ignore, writeTerminal: ignore };
  const ports = { ...idle, sources, signal: new AbortController().signal };
  const driver = new DashboardDriver().poll();
  /** Types `text`, runs the effects, and returns the title and the rows. */
  const type = async (text: string): Promise<string> => {
    driver.type(text);
    for (let next = driver.effects.shift(); next; next = driver.effects.shift()) {
      await runEffect(ports, next, (event) => driver.dispatch(event));
    }
    return driver.screen.split("\n").slice(3, -2).join(" ").replace(/\s+/g, " ").trim();
  };
  return { engine, driver, type };
}

test("the arrows, Home and End move through all pages", async () => {
  const { type } = await browser();
  expect(await type("s")).toBe("stored keys default: 1 of 3+ ▸ a order orders-1");
  expect(await type("jjj")).toContain("4 of 6+ ▸ orders/1 orders/2 orders/3");
  expect(await type("k")).toContain("3 of 3+ a order ▸ orders-1");
  expect(await type("G")).toContain("8 of 8 orders/4 ▸ orders0");
  expect(await type("g")).toContain("1 of 3+ ▸ a");
  expect(await type("Gj")).toContain("4 of 6+");
});

test("Enter shows the document, and Esc returns to the same row without a query", async () => {
  const { engine, driver, type } = await browser(["default", "shop"]);
  expect(await type("s")).toContain("choose a namespace 1 of 2 ▸ default shop");
  await type("j\r");
  const queries = vi.spyOn(engine.queries, "keys");
  expect(await type("j\r")).toMatch(/^key shop\/order .*"text": "shop 1"/);
  driver.press("escape").poll();
  expect(await type("")).toContain("shop: 2 of 3+ a ▸ order");
  expect(queries).not.toHaveBeenCalled();
  await type("r");
  expect(queries).toHaveBeenCalledOnce();
});

test("a prefix begins at its first key and ends at its last", async () => {
  const { type } = await browser();
  expect(await type(":browse Orders/\r")).toContain("1 of 3+ ▸ orders/1 orders/2 orders/3");
  expect(await type("G")).toMatch(/4 of 4 ▸ orders\/4$/);
  expect(await type("/ /n>=5\r")).toMatch(/Orders\/ \/n>=5 1 of 2 ▸ orders\/3 orders\/4$/);
  expect(await type(':browse /text="default  1"\r')).toMatch(/1 of 1 ▸ order$/);
  expect(await type(":browse zebra\r")).toContain("no key was found");
});

test("a wrong query shows its error, and can be corrected", async () => {
  const { type } = await browser();
  await type("s");
  expect(await type("/ /n>\r")).toMatch(/invalid_lql: .* changes the search/);
  expect(await type("/6\r")).toMatch(/1 of 1 ▸ orders0$/);
  expect(await type("q")).not.toContain("stored keys");
});

test("without the right to list namespaces, it shows the default one", async () => {
  const { engine, type } = await browser(["default", "shop"]);
  vi.spyOn(engine.observation, "names").mockRejectedValue(failure("namespace_forbidden", "no"));
  expect(await type("s")).toContain("stored keys default: 1 of 3+");
});

test.each([
  ["shop:", "shop", "", ""],
  ["shop:/a=1", "shop", "", "/a=1"],
  ["a/b  /at>12:00", "chosen", "a/b", "/at>12:00"],
  ["not.eq{f=/a, v=1}", "chosen", "", "not.eq{f=/a, v=1}"],
  ["status=open", "chosen", "", "status=open"],
])("the search %s", (text, namespace, prefix, query) => {
  expect(searchOf(text, ["chosen"])).toMatchObject({ namespaces: [namespace], prefix, query });
});

test("the cursor before a prefix is valid, and skips exactly the keys before it", () => {
  const characters = [..."-./0_az"];
  const longer = (all: readonly string[]) => all.flatMap((one) => characters.map((c) => one + c));
  const texts = [...characters, ...longer(characters), ...longer(longer(characters))];
  const valid = texts.filter((text) => text.split("/").every((part) => !/^\.{0,2}$/.test(part)));
  for (const prefix of texts) {
    const after = keyOfCursor("scan", cursorBefore("scan", prefix)) ?? "";
    expect(
      valid.filter((key) => key > after !== key >= prefix),
      prefix,
    ).toEqual([]);
  }
});
