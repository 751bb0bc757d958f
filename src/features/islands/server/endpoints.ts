/** The endpoints of membership, consensus and enrolment. */
import type { Lockd } from "../../../api/lockd.ts";
import { clusterCalls } from "../../../api/operations/cluster.ts";
import { enrolmentCalls } from "../../../api/operations/enrolment.ts";
import { islandCalls } from "../../../api/operations/islands.ts";
import type { AnyPlainOperation, PlainOperation } from "../../../api/operations/operation.ts";
import { requestReader, routesOf, sendResult } from "../../../server/endpoints/from-table.ts";
import type { Route } from "../../../server/endpoints/route.ts";

/** The route of a call that a standby serves too. It has no engine, so the call gets `cluster`. */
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

const { enrol } = enrolmentCalls;

export const islandRoutes: readonly Route[] = [
  ...Object.values<AnyPlainOperation>(clusterCalls).map(clusterRoute),
  ...routesOf(islandCalls),
  {
    operation: enrol,
    run: async (exchange) =>
      sendResult(exchange, enrol, await exchange.enrol(await requestReader(enrol)(exchange))),
  },
];
