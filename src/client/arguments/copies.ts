/**
 * Copies of a program's values. A call may be sent later or again, and the program may change its
 * arguments meanwhile. In memory, a value would also be shared with the engine.
 */
import { JsonText } from "../../api/json-text.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { isJsonPayload, isObject } from "./argument-checks.ts";

/** A shallow copy of a plain object. An instance may have getters, and stays as it is. */
export function copyOfOptions<Value>(value: Value): Value {
  return isObject(value) && isJsonPayload(value) ? { ...value } : value;
}

/** A deep copy of arrays and plain objects, with the same leaves. A circular value stays. */
export function copyOfTree<Value>(value: Value): Value {
  const copy = (one: unknown): unknown => {
    if (Array.isArray(one)) return one.map(copy);
    if (!isObject(one) || !isJsonPayload(one)) return one;
    return Object.fromEntries(Object.entries(one).map(([name, child]) => [name, copy(child)]));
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
