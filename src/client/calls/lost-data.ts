/** Warns of values that `JSON.stringify` turns into `{}` or `null`, and of rounded integers. */
import { escapeControls } from "../../api/control-characters.ts";
import { JsonText } from "../../api/json-text.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { type ClientLogger, isFirstWarning, warnProgram } from "./client-options.ts";
import { roundedIntegers } from "./rounded-integers.ts";

/** Where a client stores a value: in a queue, or else as a state of the namespace. */
export interface Destination {
  readonly options: { readonly logger: ClientLogger };
  readonly namespace: string;
  readonly queue?: string;
}

/** The kinds of objects that JSON keeps although they have no fields. */
const keptKinds: ReadonlySet<string> = new Set(["Object", "Number", "String", "Boolean"]);

/** As `JSON.stringify` writes it. The text is searched, because `toJSON` may hide a huge value. */
const largeNumber = /(?:^|[:,[])-?(?:\d{16}|\d(?:\.\d+)?e\+)/;

/** Such as `.items[2].price`. */
export function pathText(path: readonly PropertyKey[]): string {
  return path.map((key) => (typeof key === "number" ? `[${key}]` : `.${String(key)}`)).join("");
}

/**
 * Warns once for each destination and kind of value.
 * @param text the JSON of `value`
 * @param name stands for the value in the warning
 */
export function warnOfLostData(
  value: unknown,
  text: string,
  { options, namespace, queue }: Destination,
  name = queue === undefined ? "state" : "payload",
): void {
  const rounded = queue === undefined ? roundedIntegers.get(options) : undefined;
  const mayBeRounded = typeof rounded === "object" && largeNumber.test(text);
  if (!mayBeRounded && !text.includes("{}") && !text.includes("null")) return;
  const path: PropertyKey[] = [];
  const warn = (kind: string, stored: string): void => {
    const place = queue === undefined ? `namespace ${namespace}` : `queue ${namespace}/${queue}`;
    let reason = `JSON has no ${kind}`;
    if (kind === "integer") {
      if (!mayBeRounded || !rounded.get(stored.replace("-", ""))) return;
      roundedIntegers.set(options, "warned");
      reason = "JavaScript has rounded it; change the state with mutate, which keeps all digits";
    }
    if (!isFirstWarning(options, `${kind} in ${place}`.toLowerCase())) return;
    const where = `${name}${pathText(path)} in ${place}`;
    const message = `${where} is stored as ${stored}, because ${reason}`;
    warnProgram(options.logger, "client.json.data_lost", escapeControls(message));
  };
  // A getter may throw when it is read again, and a warning must not fail the call.
  orUndefined(() => findLosses(value, path, warn));
}

/** Calls `found` for each value that may be lost, while `path` leads to it. */
function findLosses(
  given: unknown,
  path: PropertyKey[],
  found: (kind: string, stored: string) => void,
): void {
  if (given instanceof JsonText || ArrayBuffer.isView(given)) return;
  const toJson: unknown = typeof given === "object" && given && Reflect.get(given, "toJSON");
  const value: unknown = typeof toJson === "function" ? toJson.call(given) : given;
  if (typeof value === "number" && !Number.isFinite(value)) found(`${Math.abs(value)}`, "null");
  if (Number.isInteger(value) && !Number.isSafeInteger(value)) found("integer", `${value}`);
  if (toJson && value === null && kindOf(given) === "Date") found("invalid Date", "null");
  if (typeof value !== "object" || value === null) return;
  const keys = Array.isArray(value) ? value.keys() : Object.keys(value);
  const hasNoFields = Array.isArray(keys) && keys.length === 0;
  if (hasNoFields && !keptKinds.has(kindOf(value))) found(kindOf(value), "{}");
  for (const key of keys) {
    path.push(key);
    findLosses(Reflect.get(value, key), path, found);
    path.pop();
  }
}

/** Unlike `instanceof`, this also knows the objects of a test runner's own context. */
function kindOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}
