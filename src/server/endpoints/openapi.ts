/** Serves the OpenAPI file of this installation. It is read at the first request for it. */
import { readFile } from "node:fs/promises";
import { createRequire } from "node:module";
import path from "node:path";
import { failure } from "../../api/errors.ts";
import type { Route } from "./route.ts";

const name = "docs/reference/openapi.json";

let file: Promise<Buffer> | undefined;

/** @throws not_found */
async function read(): Promise<Buffer> {
  // The package finds itself by its name, from the sources and from the bundle alike.
  const manifest = createRequire(import.meta.url).resolve("lockd/package.json");
  return await readFile(path.join(manifest, "..", name)).catch(({ code }) => {
    file = undefined;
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
    file ??= read();
    exchange.send(200, await file, ["Content-Type", "application/json"]);
  },
};
