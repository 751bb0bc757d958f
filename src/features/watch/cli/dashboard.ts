/** Flags and settings of the dashboard. */

import { UsageError } from "../../../api/usage-error.ts";
import { Flags, type ParsedFlags } from "../../../cli/flags.ts";
import { listItems, parseTimeLimit } from "../../../platform/values.ts";

export const dashboardFlags = {
  namespace: Flags.string({
    char: "n",
    multiple: true,
    env: "LOCKD_CLIENT_NAMESPACE",
    description: "only this namespace; repeatable",
  }),
  queue: Flags.string({
    multiple: true,
    description: "only this queue; repeatable; or client.tui.queues",
  }),
  refresh: Flags.string({
    default: "2s",
    description: "refresh interval, at least 250ms; by default longer on a large directory",
  }),
  write: Flags.boolean({
    description: "allow changes to keys and queues; each asks first",
    exclusive: ["readonly"],
  }),
  readonly: Flags.boolean({ description: "change nothing; this is the default" }),
  "screen-reader": Flags.boolean({
    env: "LOCKD_SCREEN_READER",
    description: "sentences instead of tables, for screen readers",
    allowNo: true,
  }),
} as const;

/** @throws UsageError naming the flag */
export function dashboardSettings(
  flags: ParsedFlags<typeof dashboardFlags> & { readonly refresh: string },
  refreshMsMin: number,
  typed: ReadonlySet<string>,
) {
  const refreshMs = parseTimeLimit(flags.refresh, "--refresh");
  if (refreshMs < refreshMsMin) {
    throw new UsageError(`--refresh ${flags.refresh} is too often; at least ${refreshMsMin}ms`);
  }
  const names = (list?: readonly string[]) => listItems(list).map((name) => name.toLowerCase());
  return {
    namespaces: names(flags.namespace),
    queues: names(flags.queue),
    refreshMs,
    pacesCounts: !typed.has("refresh"),
    writable: flags.write === true,
  };
}

/** @throws UsageError unless stdin and stdout are terminals */
export function requireTerminal(instead: string): void {
  if (process.stdin.isTTY && process.stdout.isTTY) return;
  throw new UsageError(`the dashboard needs a terminal; without one use ${instead}`);
}
