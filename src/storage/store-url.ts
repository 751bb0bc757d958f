import { failure } from "../api/errors.ts";
import { orUndefined } from "../api/or-undefined.ts";
import { reasonOf } from "../api/usage-error.ts";
import { wrongOption } from "../features/sql/platform/options.ts";
import {
  type Host,
  hostsOf,
  isPostgresUrl,
  parsePostgresUrl,
} from "../features/sql/platform/url.ts";
import { shellWord, withoutSecrets } from "../platform/text.ts";

export interface DiskUrl {
  readonly kind: "disk";
  readonly directory: string;
  /** Whether several machines use the directory; by default, its file system decides. */
  readonly isShared?: boolean | undefined;
}

/** Every `prefix` is empty or ends in `/`. */
export interface S3Url {
  readonly kind: "s3" | "aws";
  /** Host and port; undefined for the endpoint of the AWS region. */
  readonly host: string | undefined;
  readonly isSecure: boolean;
  readonly bucket: string;
  readonly prefix: string;
  readonly pathStyle: boolean | undefined;
  readonly region: string | undefined;
  readonly kmsKeyId: string | undefined;
}

export interface AzureUrl {
  readonly kind: "azure";
  /** Undefined if the environment has to name it. */
  readonly account: string | undefined;
  readonly container: string;
  readonly prefix: string;
  readonly endpoint: string | undefined;
  readonly sas: string | undefined;
}

export interface PostgresUrl {
  readonly kind: "postgres";
  /** A host name, an address, or the directory of a socket; or several, sorted, with commas. */
  readonly host: string;
  /** For several hosts, their ports with commas. */
  readonly port: number | string;
  readonly database: string;
  readonly schema: string;
  readonly prefix: string;
  /** The whole URL in one spelling, with its user and password. */
  readonly connection: string;
}

/** The URLs whose store is, or may be, a shared log. */
export type LogUrl = DiskUrl | S3Url | AzureUrl | PostgresUrl;

export type StoreUrl = { readonly kind: "memory" } | LogUrl;

type Refuse = (why: string) => Error;

/** Far above a real URL with its SAS token. Some patterns here are slow for a longer text. */
const urlLengthMax = 8_192;

const examples =
  "for example disk:///var/lib/lockd, s3://host/bucket, aws://bucket, azure://account/container, " +
  "postgres://user@host/database or mem://";

/** What to write instead of a text that is no store URL: the URL that was probably meant. */
function adviceFor(label: string): string {
  const [, scheme, host = "", path = ""] = /^(?:(\w+):\/\/)?([^/]*)(.*)$/s.exec(label) ?? [];
  const write = (url: string) => `write ${shellWord(url)}`;
  if (/^(file|sqlite)?$/i.test(scheme ?? "") && host === "" && path.length > 1) {
    return `for a directory, ${write(`disk://${path}`)}`;
  }
  if (!/^(https?|minio)$/i.test(scheme ?? "")) return `write ${examples}`;
  if (path.length <= 1) return `name a lockd server with --server; for a store write ${examples}`;
  const account = /^(\w+)\.blob\.core\.windows\.net$/i.exec(host)?.[1];
  if (account !== undefined) return `for Azure, ${write(`azure://${account}${path}`)}`;
  if (/\.amazonaws\.com$/i.test(host)) return "for AWS, write aws://bucket/prefix";
  const option = scheme?.toLowerCase() === "http" ? "?insecure=1" : "";
  return `for a bucket, ${write(`s3://${host}${path}${option}`)}`;
}

const optionsOf: Readonly<Record<string, readonly string[]>> = {
  mem: [],
  memory: [],
  disk: ["shared"],
  s3: ["insecure", "scheme", "tls", "secure", "path-style", "kms-key-id", "region"],
  aws: ["region", "endpoint", "insecure", "path-style", "kms-key-id"],
  azure: ["endpoint", "sas"],
};

const noCredentials = "credentials belong in the environment, not in the URL";

const notGoogle =
  "Google Cloud Storage is not supported: its S3 interface does not take the conditional writes " +
  "that lockd needs; use another service, or a server on a disk";

/** The host name of `host[:port]` or of a URL, in lower case; empty if there is none. */
export function hostnameOf(endpoint: string): string {
  const url = URL.parse(`http://${endpoint.trim().replace(/^https?:\/\//i, "")}`);
  return url?.hostname.replace(/\.$/, "") ?? "";
}

/** @param endpoint a host or a URL @throws invalid_store if it is Google Cloud Storage */
export function refuseGoogle(endpoint: string, label: string): void {
  if (/(^|\.)(googleapis|storage\.cloud\.google)\.com$/.test(hostnameOf(endpoint))) {
    throw failure("invalid_store", `${label}: ${notGoogle}`);
  }
}

/** Equal for two URLs of one bucket or table, whatever their credentials. */
export function identityOf(url: LogUrl): string {
  return JSON.stringify({ ...url, sas: undefined, connection: undefined });
}

/** A store's URL for messages and logs: without user and options that may hold secrets. */
export function storeLabel(text: string): string {
  if (isPostgresUrl(text)) {
    const url = orUndefined(() => postgresUrl(text, Error));
    if (url === undefined) return "postgres://…";
    return `postgres://${placeOf(hostsOf(url.host, `${url.port}`), url, [])}`;
  }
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
  if (isPostgresUrl(text)) return postgresUrl(text, refuse);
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

function flagOf(options: URLSearchParams, name: string, refuse: Refuse): boolean | undefined {
  const value = options.get(name)?.toLowerCase();
  if (value === undefined) return undefined;
  if (/^(1|t|true|yes|on|0|f|false|no|off)$/.test(value)) return /^(1|t|y|on)/.test(value);
  throw refuse(`${name} must be true or false, not "${value}"`);
}

function s3Url(
  kind: S3Url["kind"],
  { rest, options }: { readonly rest: string; readonly options: URLSearchParams },
  refuse: Refuse,
): S3Url {
  const flag = (name: string): boolean | undefined => flagOf(options, name, refuse);
  const parts = partsOf(rest, refuse);
  const endpoint = kind === "s3" ? parts.shift() : (options.get("endpoint") ?? undefined);
  const [bucket, ...prefix] = parts;
  if (!bucket || endpoint === "") {
    const forms = "s3://host[:port]/bucket[/prefix], or aws://bucket[/prefix] for AWS";
    throw refuse(`name ${kind === "s3" ? "a host and " : ""}a bucket: ${forms}`);
  }
  // The SDK goes by the name alone, whatever the endpoint. The second form is an access point.
  if (/--xa?-s3$/.test(bucket)) {
    throw refuse("directory buckets (S3 Express) are not supported; use a general purpose bucket");
  }
  const scheme = options.get("scheme") ?? /^(https?):\/\//.exec(endpoint ?? "")?.[1] ?? "https";
  if (scheme !== "http" && scheme !== "https") throw refuse("scheme must be http or https");
  const isSecure = flag("secure") ?? flag("tls") ?? scheme === "https";
  return {
    kind,
    host: endpoint?.replace(/^https?:\/\//, "").replace(/\/+$/, ""),
    isSecure: flag("insecure") === true ? false : isSecure,
    bucket,
    prefix: prefix.map((part) => `${part}/`).join(""),
    pathStyle: flag("path-style"),
    region: options.get("region") || undefined,
    kmsKeyId: options.get("kms-key-id") || undefined,
  };
}

/** A SAS token that was pasted as it is continues through the options that follow it. */
function azureUrl(rest: string, query: string, refuse: Refuse): AzureUrl {
  const [account, container, ...prefix] = partsOf(rest, refuse);
  if (!container) throw refuse("name a container: azure://account/container[/prefix]");
  const pairs = query.slice(1).split("&");
  const others = pairs.filter((pair) => pair !== "" && !pair.startsWith("endpoint="));
  const [first, ...pasted] = others;
  if (first !== undefined && !first.startsWith("sas=")) {
    throw refuse(`it has no option "${first.split("=")[0]}", only endpoint, sas`);
  }
  const options = new URLSearchParams(query);
  return {
    kind: "azure",
    account: account || undefined,
    container,
    prefix: prefix.map((part) => `${part}/`).join(""),
    endpoint: options.get("endpoint") || undefined,
    sas:
      pasted.length > 0 ? others.join("&").slice("sas=".length) : options.get("sas") || undefined,
  };
}

/**
 * The URL alone names the store: with `PGHOST`, `PGPORT` or `PGDATABASE`, one URL could lead two
 * machines to two stores.
 */
function postgresUrl(text: string, refuse: Refuse): PostgresUrl {
  const form = "postgres://user@host[:port]/database";
  const url = orUndefined(() => parsePostgresUrl(text.trim(), "a store"));
  if (url === undefined) {
    throw refuse(`write ${form}, and in a password @ / ? # % as %40 %2F %3F %23 %25`);
  }
  const options = url.searchParams;
  const wrong = wrongOption(url, ["dbname", "schema", "prefix"]);
  if (wrong !== undefined) throw refuse(wrong);
  const host = options.get("host") || decodeURIComponent(url.hostname);
  const database = options.get("dbname") || decodeURIComponent(url.pathname.slice(1));
  if (host === "" || database === "") throw refuse(`name a host and a database: ${form}`);
  const hosts = storeHosts(host, options.get("port") || url.port, refuse);
  // The hosts are tried in the order given, but that order is no part of the store's name.
  const byAddress = new Map(hosts.map((one) => [addressOf(one), one]));
  const sorted = [...byAddress].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, one]) => one);
  const ports = sorted.map(({ port }) => port).join();
  const place = {
    host: sorted.map((one) => one.host).join(),
    port: sorted.length === 1 ? Number(ports) : ports,
    database,
    schema: options.get("schema") ?? "lockd",
    prefix: (options.get("prefix")?.match(/[^/]+/g) ?? []).map((part) => `${part}/`).join(""),
  };
  // PostgreSQL would cut a longer name short.
  if (place.schema === "" || Buffer.byteLength(place.schema) > 63) {
    throw refuse("the name of the schema must have 1 to 63 bytes");
  }
  if (/\p{Cc}/u.test(Object.values(place).join())) throw refuse("it holds a control character");
  const login = url.username + (url.password && `:${url.password}`);
  const more = [...options].filter(([name]) => !(name in place) && name !== "dbname").sort();
  const connection = `postgres://${login && `${login}@`}${placeOf(hosts, place, more)}`;
  return { kind: "postgres", ...place, connection };
}

function storeHosts(hostList: string, portList: string, refuse: Refuse): Host[] {
  try {
    return hostsOf(hostList, portList).map(({ host, port }) => ({
      host: host.startsWith("/") ? host : host.toLowerCase(),
      port,
    }));
  } catch (error) {
    throw refuse(reasonOf(error));
  }
}

function addressOf({ host, port }: Host): string {
  return `${/^[^/]*:/.test(host) ? `[${host}]` : encodeURIComponent(host)}:${port}`;
}

/** What follows the user in a URL of PostgreSQL. */
function placeOf(
  hosts: readonly Host[],
  { database, schema, prefix }: Pick<PostgresUrl, "database" | "schema" | "prefix">,
  more: readonly [string, string][],
): string {
  const options = [...Object.entries({ schema, prefix: prefix.slice(0, -1) }), ...more]
    .filter(([, value]) => value !== "")
    .map(([name, value]) => `${name}=${encodeURIComponent(value).replaceAll("%2F", "/")}`);
  return `${hosts.map(addressOf).join()}/${encodeURIComponent(database)}?${options.join("&")}`;
}

/** The first part may be empty; empty ones after it are dropped. */
function partsOf(rest: string, refuse: Refuse): string[] {
  if (rest.includes("@")) throw refuse(noCredentials);
  const parts = decoded(rest, refuse).split("/");
  if (parts.some((part) => part === "." || part === "..")) {
    throw refuse("the path must not contain . or ..");
  }
  return parts.filter((part, at) => at === 0 || part !== "");
}

function decoded(rest: string, refuse: Refuse): string {
  let text: string;
  try {
    text = decodeURIComponent(rest);
  } catch {
    throw refuse("the path has a broken percent escape; write % as %25");
  }
  if (/^(~|\$[A-Za-z_{])/.test(text)) {
    throw refuse(`no shell has expanded ${text.split("/")[0]}; write the whole path`);
  }
  return text;
}

/** `disk://a/b` means `/a/b`; relative paths are impossible. */
function diskDirectory(rest: string, refuse: Refuse): string {
  const text = decoded(rest, refuse);
  const path = `/${text.replace(/^\/+/, "").replace(/\/+$/, "")}`;
  if (path === "/" || text.includes("\0"))
    throw refuse("name a directory, for example disk:///var/lib/lockd");
  if (path.split("/").some((part) => part === "." || part === "..")) {
    throw refuse('the path must not contain . or ..; write it whole, such as "disk://$PWD/store"');
  }
  return path;
}
