/** The routes of a server with every feature, for tests that start one without a node. */
import { endpointsOf } from "../../src/server/endpoints/route.ts";
import { loadFeatureRoutes } from "../../src/server/node/node.ts";
import { coreRoutes } from "../../src/server/router.ts";

export const featureRoutes = await loadFeatureRoutes();

export const everyRoute = [...coreRoutes, ...featureRoutes];

/** By path. */
export const routes = endpointsOf(everyRoute);
