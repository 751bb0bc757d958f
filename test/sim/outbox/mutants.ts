/** Each rule of forwarding, taken away in a copy of the source. */
import path from "node:path";
import type { Patch, Sources } from "../patched-source.ts";

export const outboxSources: Sources = {
  folder: path.join(import.meta.dirname, "../../../src"),
  roots: ["features/sql/client/outbox/forwarder"],
  isCopied: (file) => file.startsWith("features/sql/client/outbox/"),
};

export interface OutboxMutant {
  readonly name: string;
  /** The check that must notice it. */
  readonly property: string;
  readonly patches: readonly Patch[];
  /** Seeds that have shown it, and are tried first. */
  readonly hints?: readonly number[];
}

const [forwarder, rows, sending] = ["forwarder", "outbox-rows", "send-rows"].map(
  (file) => `features/sql/client/outbox/${file}`,
) as [string, string, string];

export const outboxMutants: readonly OutboxMutant[] = [
  {
    name: "a row gets no dedupe key",
    property: "once",
    patches: [[rows, "dedupeKey: key,", ""]],
  },
  {
    name: "a row relies on its user's dedupe key",
    property: "once",
    patches: [[rows, "...request, sourceId", "...request"]],
  },
  {
    name: "a queue goes on after a failed batch",
    property: "order",
    patches: [[sending, "throw refusal;", "continue;"]],
    hints: [26],
  },
  {
    name: "any failure sets a row aside",
    property: "no loss",
    patches: [[sending, "!isBadMessage(refusal)", "false"]],
  },
  {
    name: "closing gives up while its rows move",
    property: "close forwards",
    patches: [[forwarder, "this.#sent.own > before.own", "false"]],
  },
  {
    name: "closing does not report the rows that it cannot count",
    property: "close reports",
    patches: [[forwarder, "counted ?? this.#own.unsent", "counted ?? 0"]],
  },
];
