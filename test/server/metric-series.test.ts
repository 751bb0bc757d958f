import { Counter, Histogram, Registry } from "prom-client";
import { expect, test } from "vitest";
import { expose, SeriesTree } from "../../src/server/metrics/series.ts";

const bounds = [0, 0.25, 10];
const labelSets: readonly Record<string, string>[] = [
  { a: "x", b: "y" },
  { a: "y", b: "x" },
  { b: "y", a: "x" },
  { a: "x" },
  { a: "x", b: '"\n' },
];

test.each([
  ["with labels", ["a", "b"], [0, 0.1, 0.25, 3, 10, 11]],
  ["without labels", [], [0, 0.25, 11]],
  ["without labels and values", [], []],
])("series %s are printed as prom-client's own are", async (_, labelNames, values) => {
  const [ours, theirs] = [new Registry(), new Registry()];
  const head = { help: "h", labelNames, registers: [theirs] };
  const counter = new Counter({ ...head, name: "c_total" });
  const histogram = new Histogram({ ...head, name: "h", buckets: bounds });
  const families = [
    { ...head, name: "c_total", bounds: undefined },
    { ...head, name: "h", bounds },
  ];
  const trees = families.map((family) => {
    const tree = new SeriesTree(family);
    expose(ours, family, () => tree.all);
    return tree;
  });
  for (const value of values) {
    for (const labels of labelNames.length === 0 ? [{}] : labelSets) {
      counter.inc(labels, value);
      histogram.observe(labels, value);
      for (const tree of trees) tree.add(labels, value);
    }
    await ours.metrics();
  }
  expect(await ours.metrics()).toBe(await theirs.metrics());
});
