/** The parsed forms of a store's URL, and what the parsers of all schemes have in common. */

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

/** Makes the error for a URL that is wrong for this reason. */
export type Refuse = (why: string) => Error;

export function flagOf(
  options: URLSearchParams,
  name: string,
  refuse: Refuse,
): boolean | undefined {
  const value = options.get(name)?.toLowerCase();
  if (value === undefined) return undefined;
  if (/^(1|t|true|yes|on|0|f|false|no|off)$/.test(value)) return /^(1|t|y|on)/.test(value);
  throw refuse(`${name} must be true or false, not "${value}"`);
}

export function decoded(rest: string, refuse: Refuse): string {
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

/** The host name of `host[:port]` or of a URL, in lower case; empty if there is none. */
export function hostnameOf(endpoint: string): string {
  const url = URL.parse(`http://${endpoint.trim().replace(/^https?:\/\//i, "")}`);
  return url?.hostname.replace(/\.$/, "") ?? "";
}
