import { failure } from "../../api/errors.ts";
import type { AnyOperation } from "../../api/operations/operation.ts";
import { type Exchange, errorResponse } from "../http/exchange.ts";

/** The handler of one call of the operation table. */
export interface Route {
  readonly operation: AnyOperation;
  /** Must get the engine from {@link Exchange.lockdFor}, which checks the call's access rule. */
  readonly run: (exchange: Exchange) => Promise<void>;
}

/** The handler of one path. Paths match exactly: no prefix, no trailing slash. */
export interface Endpoint extends Pick<AnyOperation, "standby" | "routine"> {
  /** The name in logs, metrics and traces; the calls of one path share it. */
  readonly name: string;
  readonly run: Route["run"];
  /** Whether a request with this method can change something. */
  readonly changes: (method: string) => boolean;
}

/** Groups routes by path; routes that share a path differ in their HTTP method. */
export function endpointsOf(routes: readonly Route[]): ReadonlyMap<string, Endpoint> {
  const paths = Map.groupBy(routes, ({ operation }) => operation.path);
  return new Map([...paths].map(([path, own]) => [path, endpointOf(own)]));
}

function endpointOf(routes: readonly Route[]): Endpoint {
  const [first = noRoute()] = routes;
  const { operation } = first;
  const { name, standby, routine = false } = operation;
  const info = { name, routine, ...(standby && { standby }) };
  if (routes.some((route) => route.operation.access === undefined)) {
    throw new RangeError(`${operation.path} has no access rule`);
  }
  if (operation.methods === undefined) {
    return { ...info, run: (one) => runRoute(first, one), changes: () => operation.changes };
  }
  const byMethod = new Map(
    routes.flatMap((route) => (route.operation.methods ?? []).map((method) => [method, route])),
  );
  const allow = [...byMethod.keys()].join(", ");
  return {
    ...info,
    changes: (method) => byMethod.get(method)?.operation.changes === true,
    run: async (exchange) => {
      const route = byMethod.get(exchange.request.method ?? "");
      if (route === undefined) methodNotAllowed(exchange, allow);
      else await runRoute(route, exchange);
    },
  };
}

function runRoute({ operation, run }: Route, exchange: Exchange): Promise<void> {
  exchange.begin(operation);
  return run(exchange);
}

function noRoute(): never {
  throw new RangeError("a path without routes");
}

/** Refuses a method that the path does not know; `allow` lists those it does. */
export function methodNotAllowed(exchange: Exchange, allow: string): void {
  exchange.request.resume();
  const method = exchange.request.method ?? "";
  const detail = `${method.slice(0, 20)} is not allowed here; use ${allow}`;
  const { status, body } = errorResponse(failure("method_not_allowed", detail));
  exchange.json(status, JSON.stringify(body), ["Allow", allow]);
}
