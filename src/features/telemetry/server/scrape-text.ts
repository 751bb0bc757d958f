/** Renders a scrape in parts, as the text of a thousand namespaces takes over a second. */
import { AggregatorRegistry, Registry, type RegistryContentType } from "prom-client";
import type { Pacer } from "../../../ports/scan-scheduler.ts";

/** Series that are rendered at once; a few milliseconds. */
const seriesPerPart = 1_000;

/** The lines HELP and TYPE, with which each part begins. */
const heading = /^.*\n.*\n/;

export async function scrapeText(
  source: Registry,
  openMetrics: boolean,
  pacer: Pacer,
): Promise<{ readonly type: string; readonly body: string }> {
  const type = openMetrics ? Registry.OPENMETRICS_CONTENT_TYPE : Registry.PROMETHEUS_CONTENT_TYPE;
  const parts: string[] = [];
  for (const listed of source.getMetricsAsArray()) {
    const metric = source.getSingleMetric(listed.name);
    if (metric === undefined) continue;
    // One read of a metric, so that the buckets of a histogram agree with each other.
    const { values, ...family } = await metric.get();
    // OpenMetrics names a counter's family without `_total`.
    const isBare = openMetrics && String(family.type) === "counter";
    const name = isBare ? family.name.replace(/_total$/, "") : family.name;
    if (!openMetrics && parts.length > 0) parts.push("");
    for (let at = 0; at === 0 || at < values.length; at += seriesPerPart) {
      await pacer.restIfDue();
      const part = { ...family, name, values: values.slice(at, at + seriesPerPart) };
      // A registry renders only whole metrics, so each part gets a registry of its own.
      const renderer = AggregatorRegistry.aggregate<RegistryContentType>([
        [{ ...part, aggregator: "first" }],
      ]);
      renderer.setContentType(type);
      const text = await renderer.getSingleMetricAsString(name);
      parts.push(at === 0 ? text : text.replace(heading, ""));
    }
  }
  if (openMetrics) parts.push("# EOF");
  return { type, body: `${parts.join("\n")}\n` };
}
