/** A scrape is rendered in parts, and reads as if it were rendered at once. */
import { Counter, Gauge, Histogram, Registry } from "prom-client";
import { expect, test } from "vitest";
import { scrapeText } from "../../../../src/features/telemetry/server/scrape-text.ts";
import { Pacer } from "../../../../src/ports/scan-scheduler.ts";
import { ManualClock } from "../../../support/manual-clock.ts";

test.each([false, true])(
  "a large metric has pauses and one heading; OpenMetrics: %s",
  async (isOpen) => {
    const clock = new ManualClock();
    const registry = new Registry();
    const common = { help: "two\nlines", labelNames: ["n"], registers: [registry] };
    const counter = new Counter({ ...common, name: "calls_total" });
    const histogram = new Histogram({ ...common, name: "times", buckets: [1, 2] });
    new Gauge({ ...common, name: "empty" });
    // How a cluster would combine a metric does not matter here.
    new Gauge({ ...common, name: "own", aggregator: "omit" }).set({ n: 1 }, 2);
    let rendered = 0;
    let longest = 0;
    // Rendering this label takes time.
    const label = (at: number): string =>
      Object.assign(new String(at), {
        toString(): string {
          rendered += 1;
          clock.work(1);
          return String(at);
        },
      }) as string;
    for (let at = 0; at < 2_500; at += 1) counter.inc({ n: label(at) });
    for (let at = 0; at < 300; at += 1) histogram.observe({ n: at }, 1.5);
    const pause = async (): Promise<void> => {
      longest = Math.max(longest, rendered);
      rendered = 0;
    };
    rendered = 0;
    const { type, body } = await scrapeText(registry, isOpen, new Pacer(clock, pause, false));
    await pause();
    // A part has 1,000 series, and each label is read to group them and to print them.
    expect(longest).toBe(2 * 1_000);
    if (isOpen) {
      (registry as Registry<never>).setContentType(Registry.OPENMETRICS_CONTENT_TYPE as never);
    }
    expect(type).toBe(registry.contentType);
    expect(body).toBe(await registry.metrics());
  },
);
