/** Draws requests from the operation table: mostly right, so that they get far, with faults. */
import { type AnyFields, type Field, rowsOf } from "../../../src/api/operations/fields.ts";
import type { AnyOperation } from "../../../src/api/operations/operation.ts";
import { textLengthMax } from "../../../src/server/limits.ts";
import type { Rng } from "../../sim/rng.ts";

type Json = Record<string, unknown>;

/** JSON text that no JavaScript value prints as. */
export class Raw {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

export function print(value: unknown): string {
  if (value instanceof Raw) return value.text;
  if (Array.isArray(value)) return `[${value.map(print)}]`;
  if (typeof value !== "object" || value === null) return JSON.stringify(value ?? null);
  const members = Object.entries(value).filter(([, member]) => member !== undefined);
  return `{${members.map(([name, member]) => `${JSON.stringify(name)}:${print(member)}`)}}`;
}

const nested = (open: string, inner: string, close: string, levels: number): Raw =>
  new Raw(open.repeat(levels) + inner + close.repeat(levels));

export const oddTexts = [
  "",
  " ",
  "\0",
  "\r\nx: y",
  "\u001b[2J",
  "\ud800",
  "é",
  "😀",
  "%",
  "/",
  "..",
  "a//b",
  "*",
  '"',
  "constructor",
  "__proto__",
  "toString",
  "NaN",
  "-1",
  "1e999",
  "true",
  "a,b",
  "q/q/msg/1",
  "q/q/state/1",
  "0".repeat(20),
  `${"v".repeat(19)}g`,
  "scanv1:",
  "1-1",
  ...[129, 600, textLengthMax, textLengthMax + 1, 70_000].map((length) => "x".repeat(length)),
];

const oddNumbers = [
  0,
  -1,
  1.5,
  2 ** 31,
  2 ** 32,
  2 ** 48,
  2 ** 53 - 1,
  1 - 2 ** 53,
  2 ** 53,
  1e300,
];

const oddValues: readonly unknown[] = [
  null,
  true,
  7,
  "x",
  [],
  {},
  [[]],
  [null],
  [{}],
  ["a", 1],
  { toString: 1, length: 2 ** 32 },
  ...["1e999", "-0", "1.0", "9223372036854775807", '{"__proto__":{"a":1}}'].map((t) => new Raw(t)),
  ...[900, 9_000, 11_000].map((levels) => nested("[", "1.0", "]", levels)),
  ...[900, 9_000].map((levels) => nested('{"not":', "{}", "}", levels)),
  Array(10_001).fill({}),
  new Raw(`{"in":{"field":"/a","any":"${"a|".repeat(200_000)}"}}`),
];

const clause = { field: "/a", value: 1 };

/** Right values by wire name, beside those that the server has sent. */
const usual: Readonly<Record<string, readonly unknown[]>> = {
  namespace: ["a", "a", "a", "default"],
  namespaces: [["a"], ["a", "default"]],
  key: ["k1", "k2", "k3", "k4", "k/5"],
  queue: ["q"],
  owner: ["o"],
  name: ["n1", "n2"],
  state: ["pending", "commit", "rollback"],
  kind: ["key", "queue", "namespace", "txn"],
  intent: ["failure", "defer"],
  engine: ["scan", "index"],
  mode: ["wait", "async"],
  preferred_engine: ["scan", "index"],
  fallback_engine: ["scan", "none"],
  block_seconds: [-1],
  wait_seconds: [-1],
  ttl_seconds: [1, 30],
  mutations: [["/a++"], ["/b{/c=1,rm:/d}", "time:/t=NOW"], ["/.../*=x"], ["/a{"], ["file:/a=b"]],
  selector: [{}, { eq: clause }, { or: [{ contains: clause }, { not: { exists: "/.../b" } }] }],
  cron: ["0 3 * * *", "*/5 * l * *", "@daily"],
  time_zone: ["UTC", "America/Nuuk"],
  rate: ["1000/s", "none"],
  attributes: [{ a: 1 }, new Raw('{"a": 1.0}')],
  last_error: ["failed", { message: "failed" }],
  ballot: [[0], [1, "a"], [2, "b"]],
  promised: [[0], [1, "a"]],
  ...Object.fromEntries(["group", "dedupe_key", "prefix", "filter"].map((n) => [n, ["k", "g"]])),
};

/** The server connects to what these name, so they never get a text that could be an address. */
const addressFields = /endpoint$|^store$/;

export class RequestDrawer {
  readonly #rng: Rng;
  readonly #ownUrl: string;
  /** Objects from recent responses: leases, deliveries, transactions and configurations. */
  readonly #received: Json[] = [];

  constructor(rng: Rng, ownUrl: string) {
    this.#rng = rng;
    this.#ownUrl = ownUrl;
  }

  record(response: unknown): void {
    if (typeof response !== "object" || response === null) return;
    if (["lease_id", "store_id", "cluster_id"].some((name) => name in response)) {
      if (this.#received.push(response as Json) > 12) this.#received.shift();
    }
    for (const member of Object.values(response).slice(0, 30)) this.record(member);
  }

  /** The fields of a request by their wire names. */
  draw({ request }: Pick<AnyOperation, "request">): Json {
    const wires = rowsOf(request).map(({ wire }) => wire);
    const fits = this.#received.filter(
      (one) => "message_id" in one === wires.includes("message_id") && wires.some((w) => w in one),
    );
    const known = fits.length === 0 ? {} : this.#rng.pick(fits);
    return this.#members(request, known, this.#rng.pick([0, 0.05, 0.15, 0.5]));
  }

  odd(): unknown {
    return this.#rng.pick(this.#rng.pick([oddTexts, oddNumbers, oddValues]));
  }

  #members(fields: AnyFields, known: Json, faults: number): Json {
    const rng = this.#rng;
    const draw = (wire: string, field: Field<unknown>): unknown => {
      if (addressFields.test(wire)) {
        return rng.pick([wire === "store" ? null : this.#ownUrl, null, 7]);
      }
      if (rng.chance(faults)) return this.#fault(field);
      if (known[wire] !== undefined && rng.chance(0.9)) return known[wire];
      const { of } = field;
      if (of === undefined) return this.#right(wire, field);
      const item = (): Json => this.#members(of, known, faults);
      if (field.kind === "list") return Array.from({ length: rng.pick([0, 1, 1, 3]) }, item);
      return rng.chance(0.6) ? item() : undefined;
    };
    return Object.fromEntries(rowsOf(fields).map(({ wire, field }) => [wire, draw(wire, field)]));
  }

  #right(wire: string, { kind, allowed, required }: Field<unknown>): unknown {
    const rng = this.#rng;
    const values = allowed ?? usual[wire];
    if (values !== undefined)
      return rng.chance(allowed ? 0.5 : 0.95) ? rng.pick(values) : undefined;
    if (!required && rng.chance(0.75)) return undefined;
    if (kind === "string") return required ? "s" : undefined;
    if (kind === "boolean") return rng.chance(0.5);
    return kind === "strings" ? ["s"] : rng.pick([1, 2, 60]);
  }

  /** More often of the right type, since a wrong one is refused at once. */
  #fault({ kind }: Field<unknown>): unknown {
    const rng = this.#rng;
    if (rng.chance(0.25)) return this.odd();
    if (kind === "string") return rng.pick(oddTexts);
    if (kind === "strings") return [rng.pick(oddTexts), rng.pick(oddTexts)];
    return rng.pick(["any", "object", "list", "boolean"].includes(kind) ? oddValues : oddNumbers);
  }
}
