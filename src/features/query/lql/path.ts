/**
 * Paths of selectors and mutations: RFC 6901 pointers with wildcard segments. This module only
 * parses and prints them; its callers evaluate them against documents.
 */

export type PathSegment =
  /** A member of an object, or, when decimal, an element of an array. */
  | { readonly kind: "name"; readonly name: string }
  /** `*`: every member value of an object. */
  | { readonly kind: "members" }
  /** `[]`: every element of an array. */
  | { readonly kind: "elements" }
  /** `**`: every direct child of an object or array. */
  | { readonly kind: "children" }
  /** `...`: the value itself and every value below it. */
  | { readonly kind: "descendants" };

export type Path = readonly PathSegment[];

/** Documents nest no deeper than this, so a longer path could not match anything. */
const pathSegmentsMax = 10_000;

/** Characters of a path; decoding its escapes takes many times their memory. */
const pathLengthMax = 64 * 1024;

/** For error messages. */
export const pathRule = `at most ${pathSegmentsMax} segments and ${pathLengthMax} characters`;

const wildcards = new Map<string, PathSegment>([
  ["*", { kind: "members" }],
  ["[]", { kind: "elements" }],
  ["**", { kind: "children" }],
  ["...", { kind: "descendants" }],
]);

const decimalIndex = /^(0|[1-9][0-9]*)$/;

/**
 * Parses a path; the root (`""` or `/`) has no segments. Undefined when the text does not begin
 * with `/` or breaks {@link pathRule}.
 *
 * @example parsePath("/items[]/a~1b") // name items, elements, name "a/b"
 */
export function parsePath(text: string): Path | undefined {
  const trimmed = text.trim();
  if (trimmed === "" || trimmed === "/") return [];
  if (!trimmed.startsWith("/") || trimmed.length > pathLengthMax) return undefined;
  const path: PathSegment[] = [];
  for (const token of trimmed.slice(1).split("/")) {
    addSegments(path, token);
    if (path.length > pathSegmentsMax) return undefined;
  }
  return path;
}

function addSegments(path: PathSegment[], token: string): void {
  const wildcard = wildcards.get(token);
  if (wildcard !== undefined) {
    path.push(wildcard);
    return;
  }
  let nameEnd = token.length;
  while (nameEnd >= 2 && token.startsWith("[]", nameEnd - 2)) nameEnd -= 2;
  const elements = (token.length - nameEnd) / 2;
  const front = token.slice(0, nameEnd);
  // "[][]" has no name in front: it is elements of elements; "*[]" has a wildcard there.
  if (wildcards.has(front)) addSegments(path, front);
  else if (nameEnd > 0 || elements === 0) path.push({ kind: "name", name: unescapeToken(front) });
  for (let i = 0; i < elements; i += 1) path.push({ kind: "elements" });
}

/** `~1` and `~0`, once, from left to right; any other tilde stays. */
function unescapeToken(token: string): string {
  return token.includes("~") ? token.replaceAll("~1", "/").replaceAll("~0", "~") : token;
}

/** The inverse of {@link parsePath}, except that shorthands such as `a[]` are spelled out. */
export function printPath(path: Path): string {
  return path.length === 0 ? "/" : path.map((segment) => `/${printSegment(segment)}`).join("");
}

function printSegment(segment: PathSegment): string {
  if (segment.kind === "name") return segment.name.replaceAll("~", "~0").replaceAll("/", "~1");
  const [text = ""] = [...wildcards].find(([, { kind }]) => kind === segment.kind) ?? [];
  return text;
}

/** The array index a name stands for, or undefined; indexes beyond 2^53 reach nothing. */
export function indexOfName(name: string): number | undefined {
  if (!decimalIndex.test(name)) return undefined;
  const index = Number(name);
  return Number.isSafeInteger(index) ? index : undefined;
}

/** True for a name that is meant as a place in an array: a number, or JSON Pointer's `-`. */
export function isPosition(segment: PathSegment | undefined): boolean {
  return segment?.kind === "name" && /^(-|-?\d+)$/.test(segment.name);
}

/** True when the path may yield more than one value. */
export function hasWildcard(path: Path): boolean {
  return path.some((segment) => segment.kind !== "name");
}
