/** The help page. */
import type { DashboardState } from "../view-model/state.ts";

type Rows = readonly (readonly [keys: string, meaning: string])[];

const always: Rows = [
  ["1 - 6, left, right", "overview, keys, queues, transactions, cluster, events"],
  ["up, down, k, j", "move; page up and down, home and end, g and G too"],
  ["Enter, Esc", "open the row's live page; go back"],
  ["y", "copy the name of the key, queue, message or transaction"],
  ["Y", "copy the lease id, cause, state or payload"],
  ["/", "filter the list while typing; Enter keeps, Esc clears"],
  ["o", "order keys by the end of their lease, or by name"],
  ["p, r", "pause and resume; refresh now"],
  ["Tab, Shift-Tab", "next and previous server"],
  ["Ctrl-L, Ctrl-Z", "redraw; back to the shell until fg"],
  ["q, Ctrl-C", "quit; on a page q goes back"],
];

const writing: Rows = [
  ["R, :release", "take a lease away and throw away what it staged"],
  ["d, x", "put back, or delete, this dead letter"],
  ["D, :redrive", "put back all dead letters of the queue"],
  ["X, :purge", "delete all dead letters of the queue"],
];

const readOnly: Rows = [["read-only", "start with --write to release, put back and delete"]];

const commands: Rows = [
  [":key [NS:]NAME", "the page of any key, held or not"],
  [":filter TEXT", "as /"],
  [":ns NAME ...", "only these namespaces; without a name all"],
  [":server N", "the Nth server"],
  [":order name|expiry", "as o"],
  [":keys, :queues, ...", "a screen by its name; the beginning is enough"],
];

export function helpRows({ writable }: Pick<DashboardState, "writable">): Rows {
  return [...always, ["", ""], ...(writable ? writing : readOnly), ["", ""], ...commands];
}
