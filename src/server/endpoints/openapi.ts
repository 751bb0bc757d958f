/** Serves the OpenAPI file of this installation. It is read only when it is asked for. */
import { readFile } from "node:fs/promises";
import { createRequire } from "node:module";
import path from "node:path";
import { failure } from "../../api/errors.ts";
import type { Route } from "./route.ts";

const name = "docs/reference/openapi.json";

/** @throws not_found */
async function read(): Promise<Buffer> {
  // The package finds itself by its name, from the sources and from the bundle alike.
  const manifest = createRequire(import.meta.url).resolve("lockd/package.json");
  return await readFile(path.join(manifest, "..", name)).catch(({ code }) => {
    throw failure("not_found", `the server cannot read ${name} of its installation (${code})`);
  });
}

export const openApiRoute: Route = {
  operation: {
    name: "openapi",
    path: "/openapi.json",
    method: "GET",
    access: () => [],
    changes: false,
    standby: true,
    request: {},
    response: {},
  },
  async run(exchange) {
    exchange.permit([]);
    exchange.request.resume();
    exchange.send(200, await read(), ["Content-Type", "application/json"]);
  },
};
