/**
 * Copies of a program's values. A call may be sent later or again, and the program may change its
 * arguments meanwhile. In memory, a value would also be shared with the engine.
 */
import { JsonText } from "../../api/json-text.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { isJsonPayload, isObject, type Options } from "./argument-checks.ts";

/** A shallow copy of a plain object. An instance may have getters, and stays as it is. */
export function copyOfOptions<Value>(value: Value): Value {
  return isObject(value) && isJsonPayload(value) ? { ...value } : value;
}

/** The options for which `null` is a value: data, or the removal of a default condition. */
const nullable: ReadonlySet<string> = new Set(["body", "result", "error", "ifEtag", "ifVersion"]);

/**
 * Makes `null` mean what `undefined` means in the other options, as it comes from JSON and from
 * databases. Returns `values` itself if that changes nothing.
 * @param kinds tells the nested options from data
 */
export function withoutNulls<Values>(values: Values, kinds: Options = {}): Values {
  if (!isObject(values) || hasMembers(values)) return values;
  let copy: Record<string, unknown> | undefined;
  for (const name of Object.keys(values)) {
    const kind = kinds[name];
    const value = values[name];
    let meant = typeof kind === "object" ? withoutNulls(value, kind) : value;
    if (value === null && !nullable.has(name)) meant = undefined;
    if (Object.is(meant, value)) continue;
    copy ??= Object.assign(
      Object.create(Object.getPrototypeOf(values)) as Record<string, unknown>,
      values,
    );
    copy[name] = meant;
  }
  return (copy ?? values) as Values;
}

/** The getters and methods of a class may use private fields, which a copy would lack. */
function hasMembers(value: object): boolean {
  if (isJsonPayload(value)) return false;
  return Object.getOwnPropertyNames(Object.getPrototypeOf(value) ?? {}).length > 1;
}

/** A deep copy of arrays and plain objects, with the same leaves. A circular value stays. */
export function copyOfTree<Value>(value: Value): Value {
  const copy = (node: unknown): unknown => {
    if (Array.isArray(node)) return node.map(copy);
    if (!isObject(node) || !isJsonPayload(node)) return node;
    return Object.fromEntries(Object.entries(node).map(([name, child]) => [name, copy(child)]));
  };
  return (orUndefined(() => copy(value)) ?? value) as Value;
}

/** A deep copy through JSON. An object without JSON form stays, for its check to refuse it. */
export function copyOfJson<Value>(value: Value): Value {
  if (typeof value !== "object" || value === null || value instanceof JsonText) return value;
  const copy: unknown = orUndefined(() => JSON.parse(JSON.stringify(value)));
  return typeof copy === "object" && copy !== null ? (copy as Value) : value;
}

/** A copy of bytes. Any other body is immutable, or is read while it is sent. */
export function copyOfBody<Body>(body: Body): Body | Uint8Array {
  return body instanceof Uint8Array ? Buffer.from(body) : body;
}
