/** PostgreSQL's connection URLs. No message quotes one that is wrong: it may hold a password. */
import { orUndefined } from "../api/or-undefined.ts";
import { UsageError } from "../api/usage-error.ts";

export function isPostgresUrl(text: string): boolean {
  return /^\s*postgres(ql)?:\/\//i.test(text);
}

/** Stands in for the missing host of `postgres://user@/db`, which the standard parser refuses. */
const noHost = "none.invalid";

/** `host`, `host:port` or `[address]:port`. The host may be empty. */
const hostAndPort = /^(?:\[([^\]]*)\]|([^:]*))(?::(\d*))?$/;

/**
 * Rewrites what libpq takes and the standard parser refuses or reads differently. The ports of a
 * list of hosts, and a port without a host, move into the option `port`.
 */
function standardUrl(text: string): URL | null {
  const [, start = "", servers = "", path = "", query = ""] =
    /^([^/]*\/\/(?:[^/?]*@)?)([^/?]*)([^?]*)(.*)$/s.exec(text.trim()) ?? [];
  // In the other options a + stays a space: it may be part of a store's name.
  const plusKept = (pair: string) =>
    /^\??(user|pass|ssl)/.test(pair) ? pair.replaceAll("+", "%2B") : pair;
  const end = path + query.split("&").map(plusKept).join("&");
  if (/^[^:,][^,]*$/.test(servers)) return URL.parse(start + servers + end);
  const list = servers.split(",").map((one) => hostAndPort.exec(one));
  if (list.includes(null)) return null;
  const hosts = list.map((one) => one?.[1]?.replaceAll(":", "%3A") ?? one?.[2]).join();
  const ports = list.map((one) => one?.[3]).join();
  const url = URL.parse(start + (hosts || noHost) + end);
  if (ports !== "" && url?.searchParams.has("port") === false) url.searchParams.set("port", ports);
  return url;
}

function parsed(text: string): URL | undefined {
  const url = isPostgresUrl(text) ? standardUrl(text) : null;
  if (url === null) return undefined;
  // These show that a character of the password has cut it in two.
  const afterHost = [url.pathname, ...url.searchParams.keys()].join();
  if (afterHost.includes("@") || /#|password=[^&]*&[^=&]+(&|$)/.test(text)) return undefined;
  const escaped = [url.username, url.password, url.hostname, url.pathname].join();
  if (orUndefined(() => decodeURIComponent(escaped)) === undefined) return undefined;
  if (url.hostname !== noHost) return url;
  const moved = new URL(`${url.protocol}//${url.pathname}${url.search}`);
  if (url.username) moved.searchParams.set("user", decodeURIComponent(url.username));
  if (url.password) moved.searchParams.set("password", decodeURIComponent(url.password));
  return moved;
}

/** @throws UsageError naming `what` */
export function parsePostgresUrl(text: string, what: string): URL {
  const url = parsed(text);
  if (url !== undefined) return url;
  throw new UsageError(
    `${what} must be a URL like postgres://user@host:5432/database; ` +
      "put the password into PGPASSWORD or ~/.pgpass, or percent-encode it",
  );
}

export interface Host {
  /** A host name, an address, or the directory of a socket. */
  readonly host: string;
  readonly port: number;
}

/** Pairs the lists of the options `host` and `port`; one port serves all. @throws UsageError */
export function hostsOf(hostList: string, portList: string): Host[] {
  const ports = portList.split(",");
  // The name of a directory may hold a comma.
  const isDirectory = hostList.startsWith("/") && !hostList.includes(",/") && ports.length === 1;
  const hosts = isDirectory ? [hostList] : hostList.split(",");
  if (hosts.includes("") || (ports.length > 1 && ports.length !== hosts.length)) {
    throw new UsageError("a list of hosts needs a name for each, and one port or one for each");
  }
  return hosts.map((host, at) => {
    const port = Number((ports[at] ?? ports[0]) || 5432);
    if (!Number.isInteger(port) || port < 1 || port > 65_535) {
      throw new UsageError("the port must be a number from 1 to 65535");
    }
    return { host: host.replace(/^\[(.*)\]$/s, "$1"), port };
  });
}

/** True if the URL says that its service keeps commits although it runs with `fsync = off`. */
export function isDurableWithoutFsync(url: string): boolean {
  return parsed(url)?.searchParams.get("durable_without_fsync") === "true";
}

/** The `connect_timeout` of the URL or the environment; 0 without one. It fits into a timer. */
export function connectTimeoutMsOf(url: string, env: NodeJS.ProcessEnv = process.env): number {
  const seconds = parsed(url)?.searchParams.get("connect_timeout") || env.PGCONNECT_TIMEOUT;
  return Math.min(1000 * Number(seconds) || 0, 2 ** 30);
}

/** The URL without its password, for which the environment may stand in. Unchanged without one. */
export function shownPostgresUrl(text: string): string {
  const url = parsed(text);
  if (url === undefined) return "postgres://***";
  const secrets = [...url.searchParams.keys()].filter((name) => /password/i.test(name));
  if (url.password === "" && secrets.length === 0) return text;
  url.password = "";
  for (const name of secrets) url.searchParams.delete(name);
  // `searchParams` writes a space as +, which in a user's name would be read as a plus.
  url.search = url.search.replaceAll("+", "%20").replaceAll("%2C", ",");
  return url.href;
}
