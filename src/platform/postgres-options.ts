/**
 * The options of a connection URL, and their variables. One that protects the connection is either
 * enforced or refused. No message quotes a value: it may be the rest of a password.
 */
import { UsageError } from "../api/usage-error.ts";

/** What is wrong with a value, as the words that follow the option's name. */
type Rule = (value: string) => string | undefined;

function matches(pattern: RegExp, demand: string): Rule {
  return (value) => (pattern.test(value) ? undefined : demand);
}

function oneOf(words: string, why = ""): Rule {
  const demand = `must be one of ${words.replaceAll(" ", ", ")}${why && `, because ${why}`}`;
  return (value) => (words.split(" ").includes(value) ? undefined : demand);
}

function anyValue(names: string): Record<string, Rule> {
  return Object.fromEntries(names.split(" ").map((name) => [name, () => undefined]));
}

const whole = matches(/^\s*\d{1,9}\s*$/, "must be a whole number");
const tlsVersion = matches(/^TLSv1(\.[123])?$/i, "must be TLSv1, TLSv1.1, TLSv1.2 or TLSv1.3");
const method = "(password|md5|scram-sha-256|gss|sspi|oauth|none)";

/** A variable stands in for each of these: `PGSSLMODE` for `sslmode`. */
const withVariable: Readonly<Record<string, Rule>> = {
  ...anyValue("host port user password passfile application_name options requirepeer"),
  ...anyValue("sslrootcert sslcert sslkey sslpassword sslcrl sslcrldir"),
  sslmode: oneOf("disable allow prefer require verify-ca verify-full no-verify"),
  sslnegotiation: oneOf("postgres direct"),
  sslcertmode: oneOf("disable allow", "lockd cannot tell whether a server asks for a certificate"),
  sslsni: matches(/^1$/, "must be 1, because lockd always sends the name of the host"),
  ssl_min_protocol_version: tlsVersion,
  ssl_max_protocol_version: tlsVersion,
  channel_binding: oneOf("disable prefer require"),
  require_auth: matches(
    new RegExp(`^(!?)${method}(,\\1${method})*$`),
    "must list methods such as scram-sha-256, md5, password and none, all or none with a !",
  ),
  gssencmode: oneOf("disable prefer", "lockd has no Kerberos"),
  min_protocol_version: matches(/^3\.0$/, "must be 3.0, the only version that lockd speaks"),
  target_session_attrs: oneOf("any prefer-standby primary read-write", "lockd needs the primary"),
  connect_timeout: whole,
  service: () => "is not supported; remove it, and write the service's settings into the URL",
  hostaddr: () => "is not supported; remove it, and name the address as the host",
};

const rules: Readonly<Record<string, Rule>> = {
  ...withVariable,
  ...anyValue("fallback_application_name"),
  ssl: oneOf("true 1"),
  requiressl: oneOf("0 1"),
  sslaccept: oneOf("strict accept_invalid_certs"),
  keepalives: whole,
  keepalives_idle: whole,
  durable_without_fsync: oneOf("true false"),
  // The rest has no effect and protects nothing: first libpq's, then Prisma's, then others.
  ...anyValue("keepalives_interval keepalives_count tcp_user_timeout load_balance_hosts"),
  ...anyValue("client_encoding sslcompression max_protocol_version"),
  ...anyValue("krbsrvname gsslib gssdelegation"),
  ...anyValue("connection_limit pool_timeout socket_timeout pgbouncer statement_cache_size pool"),
  ...anyValue("max_connection_lifetime max_idle_connection_lifetime single_use_connections"),
  ...anyValue("supa workaround uselibpqcompat"),
};

/** Says which option is unknown, repeated or wrong, if any. `more` are the caller's own options. */
export function wrongOption(url: URL, more: readonly string[]): string | undefined {
  for (const [name, value] of url.searchParams) {
    // What follows a password may be the rest of it.
    const shown = /password=/i.test(url.search) ? "of that name" : `"${name}"`;
    if (!more.includes(name) && !Object.hasOwn(rules, name)) {
      const others = 'host, sslmode and the others under "PostgreSQL URLs" in the manual';
      return `it has no option ${shown}, only ${[...more, others].join(", ")}`;
    }
    if (url.searchParams.getAll(name).length > 1) return `it has the option ${name} twice`;
    const wrong = value && rules[name]?.(value);
    if (wrong) return `${name} ${wrong}`;
  }
  return undefined;
}

/** The options that have a value, by name. */
export type Options = Readonly<Record<string, string | undefined>>;

/** Takes each option from the URL, or else from its variable. @throws UsageError */
export function optionsOf(url: URL, env: NodeJS.ProcessEnv): Options {
  const options: Record<string, string> = {};
  const inAuthority: Options = {
    host: url.hostname,
    port: url.port,
    user: url.username,
    password: url.password,
  };
  for (const [name, rule] of Object.entries(rules)) {
    const inUrl = url.searchParams.get(name) || decodeURIComponent(inAuthority[name] ?? "");
    const spellings = name in withVariable ? [name, name.replaceAll("_", "")] : [];
    const variable = spellings.map((one) => `PG${one.toUpperCase()}`).find((one) => env[one]);
    const value = inUrl || (variable && env[variable]);
    if (!value) continue;
    const wrong = rule(value);
    if (wrong) throw new UsageError(`${inUrl ? name : `${variable} (${name})`} ${wrong}`);
    options[name] = value;
  }
  if (!url.searchParams.get("sslmode")) {
    // In libpq these two set `sslmode`, so they win over its variable.
    if (options.ssl || options.requiressl === "1") options.sslmode = "require";
    else if (env.PGREQUIRESSL?.startsWith("1")) options.sslmode ??= "require";
  }
  return options;
}
