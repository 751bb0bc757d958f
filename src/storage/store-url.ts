/** Parses the URL of a store. The parsers for buckets and databases are in `log-url.ts`. */
import { failure } from "../api/errors.ts";
import { wrongOption } from "../platform/postgres-options.ts";
import { isPostgresUrl } from "../platform/postgres-url.ts";
import { shellWord, withoutSecrets } from "../platform/text.ts";
import { isWindows } from "../platform/windows.ts";
import {
  azureUrl,
  bucketAdvice,
  bucketOptions,
  noCredentials,
  notGoogle,
  postgresLabel,
  postgresUrl,
  refuseGoogle,
  s3Url,
} from "./log-url.ts";
import { decoded, flagOf, type LogUrl, type Refuse, type StoreUrl } from "./url-parts.ts";

export type { AzureUrl, DiskUrl, LogUrl, PostgresUrl, S3Url, StoreUrl } from "./url-parts.ts";

/** Far above a real URL with its SAS token. Some patterns here are slow for a longer text. */
const urlLengthMax = 8_192;

const examples =
  "for example disk:///var/lib/lockd, s3://host/bucket, aws://bucket, azure://account/container, " +
  "postgres://user@host/database or mem://";

/** What to write instead of a text that is no store URL: the URL that was probably meant. */
function adviceFor(label: string): string {
  if (isWindows() && /^[a-z]:[\\/]/i.test(label)) return `for a directory, write disk://${label}`;
  const [, scheme, host = "", path = ""] = /^(?:(\w+):\/\/)?([^/]*)(.*)$/s.exec(label) ?? [];
  if (/^(file|sqlite)?$/i.test(scheme ?? "") && host === "" && path.length > 1) {
    return `for a directory, write ${shellWord(`disk://${path}`)}`;
  }
  if (!/^(https?|minio)$/i.test(scheme ?? "")) return `write ${examples}`;
  if (path.length <= 1) return `name a lockd server with --server; for a store write ${examples}`;
  return bucketAdvice(scheme ?? "", host, path);
}

const optionsOf: Readonly<Record<string, readonly string[]>> = {
  mem: [],
  memory: [],
  disk: ["shared"],
  ...bucketOptions,
};

/** Equal for two URLs of one bucket or table, whatever their credentials. */
export function identityOf(url: LogUrl): string {
  return JSON.stringify({ ...url, sas: undefined, connection: undefined });
}

/** A store's URL for messages and logs: without user and options that may hold secrets. */
export function storeLabel(text: string): string {
  if (isPostgresUrl(text)) return postgresLabel(text, wrongOption);
  const bare = text.trim().replace(/[?#].*$/s, "");
  return /^disk:/i.test(bare) ? bare : bare.replace(/:\/\/.*@/s, "://");
}

/** The label of a text that is refused, in which a password may have any character. */
function refusedLabel(text: string): string {
  const end = text.lastIndexOf("@") + 1;
  const login = text.slice(0, end);
  if (!login.includes(":") || /^\s*disk:/i.test(text)) return storeLabel(withoutSecrets(text));
  if (isPostgresUrl(text)) return storeLabel(text);
  const scheme = /^\s*(\w+:\/\/)/.exec(login)?.[1] ?? "***@";
  // The @ may be part of a secret among the options.
  return /[?#]/.test(login) ? `${scheme}…` : storeLabel(withoutSecrets(scheme + text.slice(end)));
}

/**
 * @throws invalid_store with an example of a valid URL
 * @example parseStoreUrl("disk:///var/lib/lockd") // { kind: "disk", directory: "/var/lib/lockd" }
 */
export function parseStoreUrl(text: string): StoreUrl {
  if (text.length > urlLengthMax) {
    throw failure("invalid_store", `the store URL has more than ${urlLengthMax} characters`);
  }
  const match = /^([a-z0-9+.-]+):\/\/([^?#]*)([?#].*)?$/i.exec(text.trim());
  if (match === null) {
    const shown = refusedLabel(text);
    throw failure("invalid_store", `"${shown}" is not a store URL; ${adviceFor(shown)}`);
  }
  const [, written = "", rest = "", query] = match;
  const scheme = written.toLowerCase();
  const refuse: Refuse = (why) => {
    // A ? or # in a password makes the rest of it look like options, which `why` may quote.
    const isLogin = /^(s3|aws|azure)$/.test(scheme) && text.includes("@");
    const detail = `"${refusedLabel(text)}": ${isLogin ? noCredentials : withoutSecrets(why)}`;
    return failure("invalid_store", detail);
  };
  if (isPostgresUrl(text)) return postgresUrl(text, refuse, wrongOption);
  if (scheme === "gs" || scheme === "gcs") throw refuse(notGoogle);
  if (scheme === "https" || scheme === "http") refuseGoogle(rest, refusedLabel(text));
  const known = Object.hasOwn(optionsOf, scheme) ? optionsOf[scheme] : undefined;
  if (known === undefined) {
    const shown = refusedLabel(text);
    const why = `the scheme ${scheme}:// is unknown; ${adviceFor(shown)}`;
    throw failure("invalid_store", `"${shown}": ${why}`);
  }
  if (query !== undefined && known.length === 0) throw refuse(`${scheme}:// takes no options`);
  const options = new URLSearchParams(query);
  if (scheme === "azure") return azureUrl(rest, query ?? "", refuse);
  const escapes = scheme === "disk" ? "; in a path, write ? as %3F and # as %23" : "";
  if (scheme === "disk" && query === "?") throw refuse(`no option follows the ?${escapes}`);
  for (const name of options.keys()) {
    if (known.includes(name)) continue;
    throw refuse(`it has no option "${name}", only ${known.join(", ")}${escapes}`);
  }
  if (scheme === "s3" || scheme === "aws") {
    const url = s3Url(scheme, { rest, options }, refuse);
    refuseGoogle(url.host ?? "", storeLabel(text));
    return url;
  }
  if (scheme === "disk") {
    const isShared = flagOf(options, "shared", refuse);
    return { kind: "disk", directory: diskDirectory(rest, refuse), isShared };
  }
  if (rest === "" || rest === "/") return { kind: "memory" };
  throw refuse("a memory store has no path; write mem://");
}

/** `disk://a/b` means `/a/b`; relative paths are impossible. */
function diskDirectory(rest: string, refuse: Refuse): string {
  const written = decoded(rest, refuse);
  const text = isWindows() ? written.replaceAll("\\", "/") : written;
  const path = `/${text.replace(/^\/+/, "").replace(/\/+$/, "")}`;
  if (path === "/" || text.includes("\0"))
    throw refuse("name a directory, for example disk:///var/lib/lockd");
  if (path.split("/").some((part) => part === "." || part === "..")) {
    throw refuse('the path must not contain . or ..; write it whole, such as "disk://$PWD/store"');
  }
  return isWindows() ? onDrive(text, path, refuse) : path;
}

/** Without a letter the system's drive is meant, because the current one differs among programs. */
function onDrive(text: string, path: string, refuse: Refuse): string {
  if (/^\/[a-z]:\//i.test(path)) return path.slice(1);
  if (/^\/(?!\/)[^:]*$/.test(text)) return (process.env.SystemDrive ?? "") + path;
  throw refuse("on Windows, name a directory on a local drive, for example disk:///C:/data/lockd");
}
