/** Stores a schema's defaults with a job, so that a generated one is the same in each attempt. */
import { isDeepStrictEqual } from "node:util";
import { orUndefined } from "../../api/or-undefined.ts";

/** A field that a schema's output has, and its input lacks. */
interface AddedField {
  readonly path: readonly PropertyKey[];
  readonly value: unknown;
}

interface StoredPayload {
  readonly text: string;
  /** The paths of the fields that differ in each validation, and could not be stored. */
  readonly changing?: readonly AddedField["path"][];
}

/**
 * Adds the defaults to a payload's JSON, provided that the schema then gives the same output.
 * @throws what `validate` throws for the payload itself
 */
export function withSchemaDefaults(
  text: string,
  validate: (input: unknown) => unknown,
): StoredPayload {
  const input: unknown = JSON.parse(text);
  const output = validate(input);
  // Some schemas fill their defaults into the input itself.
  const original: unknown = output === input ? JSON.parse(text) : input;
  // A getter of the output may work only at a worker.
  const added = orUndefined(() => addedFields(original, output, [], [])) ?? [];
  if (added.length === 0) return { text };

  const textWith = (fields: readonly AddedField[]): string | undefined => {
    // A field that the schema never reads is no default: a transform made it, and it may be secret.
    const read = new Set<AddedField>();
    const trial = withFields(text, fields, (field) => noteReads(field, read));
    if (!isDeepStrictEqual(validate(trial), output)) return undefined;
    return JSON.stringify(withFields(text, read, ({ value }) => ({ value })));
  };
  const withAll = orUndefined(() => textWith(added));
  if (withAll !== undefined) return { text: withAll };

  // The field at fault may have a constant default, which need not be stored.
  const next = orUndefined(() => validate(JSON.parse(text)));
  const varying = added.filter(({ path, value }) =>
    orUndefined(() => !isDeepStrictEqual(valueAt(next, path), value)),
  );
  const withVarying = varying.length === 0 ? text : orUndefined(() => textWith(varying));
  if (withVarying !== undefined) return { text: withVarying };
  return { text, changing: varying.map(({ path }) => path) };
}

function addedFields(
  input: unknown,
  output: unknown,
  path: readonly PropertyKey[],
  found: AddedField[],
): AddedField[] {
  if (!hasFields(input) || !hasFields(output) || input === output) return found;
  if (Array.isArray(input) !== Array.isArray(output)) return found;
  for (const key of Array.isArray(output) ? output.keys() : Object.keys(output)) {
    const value = output[key];
    if (value === undefined || typeof value === "function") continue;
    if (!Object.hasOwn(input, key)) found.push({ path: [...path, key], value });
    else if (hasFields(value)) addedFields(input[key], value, [...path, key], found);
  }
  return found;
}

/** A property that has the field's value as a worker would read it. */
function noteReads(field: AddedField, read: Set<AddedField>): PropertyDescriptor {
  let current: unknown;
  return {
    get() {
      read.add(field);
      current ??= JSON.parse(JSON.stringify(field.value));
      return current;
    },
    set(value) {
      current = value;
    },
  };
}

function withFields(
  text: string,
  fields: Iterable<AddedField>,
  propertyOf: (field: AddedField) => PropertyDescriptor,
): unknown {
  const payload: unknown = JSON.parse(text);
  for (const field of fields) {
    const parent = valueAt(payload, field.path.slice(0, -1));
    const property = { enumerable: true, ...propertyOf(field) };
    Object.defineProperty(parent, field.path.at(-1) as PropertyKey, property);
  }
  return payload;
}

function valueAt(root: unknown, path: readonly PropertyKey[]): unknown {
  return path.reduce<unknown>((value, key) => Object(value)[key], root);
}

function hasFields(value: unknown): value is Readonly<Record<PropertyKey, unknown>> {
  return typeof value === "object" && value !== null && !ArrayBuffer.isView(value);
}
