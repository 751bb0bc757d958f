/** The URLs of the services that hold a shared log: S3, Azure and PostgreSQL. */
import { failure } from "../api/errors.ts";
import { orUndefined } from "../api/or-undefined.ts";
import { reasonOf } from "../api/usage-error.ts";
import { type Host, hostsOf, parsePostgresUrl } from "../platform/postgres-url.ts";
import { shellWord } from "../platform/text.ts";
import {
  type AzureUrl,
  decoded,
  flagOf,
  hostnameOf,
  type PostgresUrl,
  type Refuse,
  type S3Url,
} from "./url-parts.ts";

export const bucketOptions = {
  s3: ["insecure", "scheme", "tls", "secure", "path-style", "kms-key-id", "region"],
  aws: ["region", "endpoint", "insecure", "path-style", "kms-key-id"],
  azure: ["endpoint", "sas"],
};

export const noCredentials = "credentials belong in the environment, not in the URL";

export const notGoogle =
  "Google Cloud Storage is not supported: its S3 interface does not take the conditional writes " +
  "that lockd needs; use another service, or a server on a disk";

/** @param endpoint a host or a URL @throws invalid_store if it is Google Cloud Storage */
export function refuseGoogle(endpoint: string, label: string): void {
  if (/(^|\.)(googleapis|storage\.cloud\.google)\.com$/.test(hostnameOf(endpoint))) {
    throw failure("invalid_store", `${label}: ${notGoogle}`);
  }
}

/** What to write instead of the HTTP address of a bucket. */
export function bucketAdvice(scheme: string, host: string, path: string): string {
  const write = (url: string) => `write ${shellWord(url)}`;
  const account = /^(\w+)\.blob\.core\.windows\.net$/i.exec(host)?.[1];
  if (account !== undefined) return `for Azure, ${write(`azure://${account}${path}`)}`;
  if (/\.amazonaws\.com$/i.test(host)) return "for AWS, write aws://bucket/prefix";
  const option = scheme.toLowerCase() === "http" ? "?insecure=1" : "";
  return `for a bucket, ${write(`s3://${host}${path}${option}`)}`;
}

export function s3Url(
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
export function azureUrl(rest: string, query: string, refuse: Refuse): AzureUrl {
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

/** Says which option of a connection is wrong, if any. `more` are the options of a store. */
type OptionCheck = (url: URL, more: readonly string[]) => string | undefined;

/**
 * The URL alone names the store: with `PGHOST`, `PGPORT` or `PGDATABASE`, one URL could lead two
 * machines to two stores.
 */
export function postgresUrl(text: string, refuse: Refuse, wrongOption: OptionCheck): PostgresUrl {
  const form = "postgres://user@host[:port]/database";
  const url = orUndefined(() => parsePostgresUrl(text.trim(), "a store"));
  if (url === undefined) {
    throw refuse(`write ${form}, and in a password @ / ? # % & as %40 %2F %3F %23 %25 %26`);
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

/** The URL without its user and the options that may hold secrets. */
export function postgresLabel(text: string, wrongOption: OptionCheck): string {
  const url = orUndefined(() => postgresUrl(text, Error, wrongOption));
  if (url === undefined) return "postgres://…";
  return `postgres://${placeOf(hostsOf(url.host, `${url.port}`), url, [])}`;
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
