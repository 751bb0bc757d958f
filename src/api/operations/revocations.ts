/** The calls of `lockd auth revoke`. No right in a namespace is enough to revoke others. */
import * as is from "./fields.ts";
import { plainOperations } from "./operation.ts";

const common = {
  access: () => [{ role: "own server" }] as const,
  response: {
    serials: is.texts,
    server: is.optionalText,
    repaired: { kind: "string", allowed: ["whole", "partial"] } as const,
  },
};

export const revocationCalls = plainOperations("revocations", {
  add: {
    ...common,
    name: "x.revocations.add",
    verb: "revoke",
    path: "/v1/x/revocations/add",
    methods: ["POST"],
    changes: true,
    request: { serials: is.texts, repair: is.optionalYes },
  },
  list: {
    ...common,
    name: "x.revocations.list",
    verb: "list revocations",
    path: "/v1/x/revocations",
    method: "GET",
    methods: ["GET"],
    changes: false,
    request: {},
  },
});
