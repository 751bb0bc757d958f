import { processTable } from "../../src/runner/process/process-table.ts";

/** The ids of the processes below `pid`, children before their parents, as pm2 signals them. */
export function descendantsOf(pid: number, table = processTable()): number[] {
  const children = table.filter(({ parent }) => parent === pid);
  return children.flatMap((child) => [...descendantsOf(child.pid, table), child.pid]);
}
