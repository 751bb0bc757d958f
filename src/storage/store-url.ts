import { failure } from "../api/errors.ts";

export type StoreUrl =
  | { readonly kind: "memory" }
  | { readonly kind: "disk"; readonly directory: string };

const examples = "for example disk:///var/lib/lockd or mem://";
const later = new Set(["s3", "aws", "azure"]);

/**
 * @throws invalid_store with an example of a valid URL
 * @example parseStoreUrl("disk:///var/lib/lockd") // { kind: "disk", directory: "/var/lib/lockd" }
 */
export function parseStoreUrl(text: string): StoreUrl {
  const trimmed = text.trim();
  const match = /^([a-z0-9+.-]+):\/\/([^?#]*)([?#].*)?$/i.exec(trimmed);
  if (match === null) {
    throw failure("invalid_store", `"${trimmed}" is not a store URL; write ${examples}`);
  }
  const [, written = "", rest = "", options] = match;
  const scheme = written.toLowerCase();
  const refuse = (why: string): Error => failure("invalid_store", `"${trimmed}": ${why}`);
  if (options !== undefined) throw refuse(`${scheme}:// takes no options in this version`);
  if (scheme === "mem" || scheme === "memory") {
    if (rest === "" || rest === "/") return { kind: "memory" };
    throw refuse("a memory store has no path; write mem://");
  }
  if (scheme === "disk") return { kind: "disk", directory: diskDirectory(rest, refuse) };
  const known = later.has(scheme) ? "is not in this version of lockd yet" : "is unknown";
  throw refuse(`the scheme ${scheme}:// ${known}; write ${examples}`);
}

/** `disk://a/b` means `/a/b`; relative paths are impossible. */
function diskDirectory(rest: string, refuse: (why: string) => Error): string {
  let decoded: string;
  try {
    decoded = decodeURIComponent(rest);
  } catch {
    throw refuse("the path has a broken percent escape");
  }
  if (/^(~|\$[A-Za-z_{])/.test(decoded)) {
    throw refuse(`no shell has expanded ${decoded.split("/")[0]}; write the whole path`);
  }
  const path = `/${decoded.replace(/^\/+/, "").replace(/\/+$/, "")}`;
  if (path === "/" || decoded.includes("\0")) throw refuse(`name a directory, ${examples}`);
  if (path.split("/").some((part) => part === "." || part === "..")) {
    throw refuse("the path must not contain . or ..");
  }
  return path;
}
