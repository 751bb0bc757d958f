/** What `lockd doctor --postgres` says about the outbox. */
import { outboxAdvice } from "../outbox/outbox-advice.ts";
import { isStranded } from "../outbox/stranded-rows.ts";
import type { Connections } from "./connections.ts";
import type { PostgresSource } from "./driver.ts";
import { outboxSetupSql, PostgresOutbox } from "./outbox.ts";
import type { Row } from "./packed-rows.ts";
import { Identity, idOf } from "./schema.ts";

/** A running program forwards a row within seconds. */
const waitMsMax = 60_000;

export async function outboxFindings(source: PostgresSource, connections: Connections, found: Row) {
  const check = "postgres outbox";
  const id = await idOf(connections);
  if (id === undefined) return [];
  const outbox = new PostgresOutbox(source, connections, new Identity(found, id));
  const state = await outbox.survey();
  if (state === "creatable")
    return [{ check, level: "ok", text: "created at the first use" } as const];
  if (state !== "usable") {
    // Programs that do not use the outbox need nothing, so this must not fail `doctor --strict`.
    const text = `not usable by ${found.role}; for shop.enqueue, run: ${outboxSetupSql(found)}`;
    return [{ check, level: "ok", text } as const];
  }
  const groups = await outbox.groups();
  if (groups.length === 0) return [{ check, level: "ok", text: "no message waits" } as const];
  return groups.map((group) => {
    const { text, fix } = outboxAdvice(group);
    const isFresh = group.state === "waiting" && group.oldest.ageMs < waitMsMax;
    return isFresh && !isStranded(group)
      ? ({ check, level: "ok", text } as const)
      : ({ check, level: "warn", text, fix } as const);
  });
}
