import { type Path, printPath } from "../path.ts";

/** How a file becomes a string: `text` (UTF-8), `base64`, or `auto` (text if possible). */
export type FileMode = "auto" | "text" | "base64";

/** One change to a document. Blocks such as `/a{/b=1,/c=2}` parse to one mutation per item. */
export type Mutation =
  /** The value becomes the JSON scalar `json`. */
  | {
      readonly kind: "set";
      readonly path: Path;
      readonly json: string;
      /** An unquoted text such as `+-5`, which must not replace a number. */
      readonly malformedAmount?: string;
    }
  /** The JSON number `delta` is added; a missing value counts as 0. */
  | { readonly kind: "add"; readonly path: Path; readonly delta: string }
  /** Removes a member, or sets an array element to null. A missing value is not an error. */
  | { readonly kind: "remove"; readonly path: Path }
  /** The value becomes the content of a local file, as a string. */
  | {
      readonly kind: "file";
      readonly path: Path;
      readonly mode: FileMode;
      readonly file: string;
    };

const fileWords: Readonly<Record<FileMode, string>> = {
  auto: "file:",
  text: "textfile:",
  base64: "base64file:",
};

function quoted(text: string): string {
  return `"${text.replace(/["\\]/g, "\\$&")}"`;
}

/**
 * Prints a mutation as an expression that parses back to the same mutation. The exception is a
 * string that the syntax cannot express, such as "42", which parses back as the number.
 *
 * @example printMutation({ kind: "add", path, delta: "1" }) // /count++
 */
export function printMutation(mutation: Mutation): string {
  const path = printPath(mutation.path);
  switch (mutation.kind) {
    case "remove":
      return `rm:${path}`;
    case "file":
      return `${fileWords[mutation.mode]}${path}=${quoted(mutation.file)}`;
    case "add":
      return printAdd(path, mutation.delta);
    case "set":
      return `${path}=${mutation.malformedAmount ?? printValue(mutation.json)}`;
  }
}

function printAdd(path: string, delta: string): string {
  if (delta === "1") return `${path}++`;
  if (delta === "-1") return `${path}--`;
  return delta.startsWith("-") ? `${path}=${delta}` : `${path}=+${delta}`;
}

function printValue(json: string): string {
  if (json.startsWith('"')) return quoted(JSON.parse(json) as string);
  // Quote negative numbers: unquoted, they would parse as a decrement.
  return json.startsWith("-") ? quoted(json) : json;
}
