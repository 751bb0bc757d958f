/** The endpoints that servers of a cluster call on each other, and those for its operators. */
import type { Lockd } from "../../api/lockd.ts";
import { clusterCalls } from "../../api/operations/cluster.ts";
import { islandCalls } from "../../api/operations/islands.ts";
import type { AnyPlainOperation, PlainOperation } from "../../api/operations/operation.ts";
import { requestReader, routesOf, sendResult } from "./from-table.ts";
import type { Route } from "./route.ts";

/** A standby has no engine, so these calls get only `cluster`, which exists without one. */
function clusterRoute(any: AnyPlainOperation): Route {
  const operation = any as unknown as PlainOperation<unknown, unknown>;
  const read = requestReader(operation);
  return {
    operation: any,
    run: async (exchange) => {
      const request = await read(exchange);
      const lockd = { cluster: exchange.clusterFor(operation, request) } as Lockd;
      sendResult(exchange, operation, await operation.run(lockd, request, exchange));
    },
  };
}

export const islandRoutes: readonly Route[] = [
  ...Object.values<AnyPlainOperation>(clusterCalls).map(clusterRoute),
  ...routesOf(islandCalls),
];
