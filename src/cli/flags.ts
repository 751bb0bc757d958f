/** Flags that several commands share, spelled and explained alike everywhere. */
import type { Interfaces } from "@oclif/core";
import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { parseLogLevel, parseTimeout } from "../platform/values.ts";

/** The only parts of oclif that commands need; all of it loads slower than most commands run. */
export { Flags };

/** A positional argument. oclif would otherwise read a missing one from standard input. */
export const optionalArg = (description: string, allowed?: { options: string[] }) =>
  Args.string({ description, ...allowed, ignoreStdin: true });

export const requiredArg = (description: string, allowed?: { options: string[] }) =>
  Args.string({ description, ...allowed, required: true, ignoreStdin: true });

/** The parsed values of these flag definitions. */
export type ParsedFlags<Defined> = Partial<Omit<Interfaces.InferredFlags<Defined>, "json">>;

/** The `--output` flag; the first format is the default. */
export const outputFlag = (...formats: readonly string[]) =>
  Flags.string({ char: "o", options: [...formats], default: formats[0] ?? "" });

/** A timeout flag; validated while parsing, even if the command does not use it. */
const timeLimit = (name: string, options: { readonly env: string; readonly description: string }) =>
  Flags.string({
    ...options,
    parse: async (text) => {
      parseTimeout(text, `--${name}`);
      return text;
    },
  });

/** Every command has these, under a heading of their own. */
export const globalFlags = inGlobalGroup({
  config: Flags.string({
    char: "c",
    env: "LOCKD_CONFIG",
    description: "config file; default <config-dir>/config.yaml",
  }),
  server: Flags.string({
    char: "s",
    env: "LOCKD_CLIENT_SERVER",
    description: "use a server: host[:port], http://host:port or unix:///path, several with commas",
  }),
  inline: Flags.boolean({
    description: "open the store directly, even if a server is configured",
  }),
  store: Flags.string({
    description:
      "store to open when no server is named: disk:///path, s3://host/bucket, aws://bucket, " +
      "azure://account/container or postgres://user@host/database [env: LOCKD_CLIENT_STORE]",
  }),
  context: Flags.string({
    env: "LOCKD_CONTEXT",
    description: "use a named set of these settings; see lockd context",
  }),
  island: Flags.string({
    env: "LOCKD_CLIENT_ISLAND",
    description: "use this island: of the config file, a context, or the server's cluster",
  }),
  bundle: Flags.string({
    char: "b",
    description:
      "client bundle, default <config-dir>/client*.pem; without a server, the server bundle that " +
      "has the store's encryption key [env: LOCKD_CLIENT_BUNDLE]",
  }),
  "server-name": Flags.string({
    env: "LOCKD_CLIENT_SERVER_NAME",
    description: "DNS name or SPIFFE id that the server's certificate must have; A,B for either",
  }),
  "tls-cert": Flags.string({
    description: "client certificate, in place of a bundle [env: LOCKD_CLIENT_TLS_CERT]",
  }),
  "tls-key": Flags.string({ description: "its private key [env: LOCKD_CLIENT_TLS_KEY]" }),
  "tls-ca": Flags.string({ description: "the CAs of the servers [env: LOCKD_CLIENT_TLS_CA]" }),
  "storage-key-file": Flags.string({
    description: "without a server: the store's encryption key [env: LOCKD_STORAGE_KEY_FILE]",
  }),
  "disable-storage-encryption": Flags.boolean({
    description: "without a server: create a new store unencrypted, even with a server bundle",
    allowNo: true,
  }),
  "disable-mtls": Flags.boolean({
    env: "LOCKD_CLIENT_DISABLE_MTLS",
    description: "present no certificate, and use plain HTTP unless a URL says https",
    allowNo: true,
  }),
  timeout: timeLimit("timeout", {
    env: "LOCKD_CLIENT_TIMEOUT",
    description: "how long a server may be silent on a request; default 15s",
  }),
  "close-timeout": timeLimit("close-timeout", {
    env: "LOCKD_CLIENT_CLOSE_TIMEOUT",
    description: "time limit for releasing leases when the command ends; default 5s",
  }),
  "keepalive-timeout": timeLimit("keepalive-timeout", {
    env: "LOCKD_CLIENT_KEEPALIVE_TIMEOUT",
    description: "timeout of one keepalive; default 5s",
  }),
  retries: Flags.string({
    env: "LOCKD_CLIENT_RETRIES",
    description: "retries when a server is down or fails; default 5",
  }),
  "endpoint-shuffle": Flags.boolean({
    env: "LOCKD_CLIENT_ENDPOINT_SHUFFLE",
    description: "try several endpoints in random order",
    allowNo: true,
    default: true,
  }),
  json: Flags.boolean({
    description: "results and errors as JSON",
  }),
  verbose: Flags.boolean({
    char: "v",
    description: "show which store or server is used, and why",
  }),
  "log-level": Flags.string({
    env: "LOCKD_CLIENT_LOG_LEVEL",
    description: "debug is like --verbose, warn logs retries; default none",
    parse: async (text) => text && parseLogLevel(text),
    hidden: true,
  }),
  "log-output": Flags.string({
    env: "LOCKD_CLIENT_LOG_OUTPUT",
    description: "where the log goes: stderr, stdout, or a file to append to",
    hidden: true,
  }),
  "drain-aware-shutdown": Flags.boolean({
    description: "has no effect",
    allowNo: true,
    hidden: true,
  }),
});

function inGlobalGroup<Defined extends Record<string, { helpGroup?: string }>>(flags: Defined) {
  for (const flag of Object.values(flags)) flag.helpGroup = "GLOBAL";
  return flags;
}

export const allIslandsFlag = Flags.boolean({
  description: "ask each island in turn: those of the config file, or of the cluster",
});

export const postgresVariable = "LOCKD_CLIENT_POSTGRES";

/** Turns off the database of the variable or the config file. */
export const noDatabase = "none";

export const postgresFlag = (description: string) =>
  Flags.string({ description, env: postgresVariable, helpValue: "URL" });

export const serverBundleFlag = Flags.string({
  description: "default: the server's bundle setting, else <config-dir>/server.pem",
});

/** Most commands take the key as their first argument. */
export const keyArgs = { key: optionalArg("the key") };

export const keyFlags = {
  key: Flags.string({
    char: "k",
    description: "the key, also as the first argument [env: LOCKD_CLIENT_KEY]",
  }),
  namespace: Flags.string({
    char: "n",
    env: "LOCKD_CLIENT_NAMESPACE",
    description: "namespace; default: that of the store or server",
  }),
} as const;

/** Identify a lease; `acquire` exports these values. */
export const leaseFlags = {
  ...keyFlags,
  lease: Flags.string({ description: "lease id, an xid [env: LOCKD_CLIENT_LEASE]" }),
  "fencing-token": Flags.string({
    description: "fencing token, an integer > 0 [env: LOCKD_CLIENT_FENCING_TOKEN]",
  }),
  "txn-id": Flags.string({ description: "transaction id, an xid [env: LOCKD_CLIENT_TXN_ID]" }),
} as const;

/** `leaseFlags` for commands whose arguments are not keys. */
export const leaseOnlyFlags = {
  ...leaseFlags,
  key: Flags.string({ char: "k", description: "the key [env: LOCKD_CLIENT_KEY]" }),
} as const;

/** `--data` and `--file`, with the same short forms in every command. */
export const dataFlags = (what: string) => ({
  data: Flags.string({ char: "d", description: `${what} as text` }),
  file: Flags.string({ char: "f", description: `file with ${what}, - for stdin` }),
});

/** Compare-and-swap conditions on the current state. */
export const casFlags = {
  "if-version": Flags.string({ description: "only when the state has this version" }),
  "if-etag": Flags.string({ description: "only when the state has this etag" }),
} as const;

/** These commands never prompt, but accept `--yes` so that scripts can pass it everywhere. */
export const destructiveFlags = {
  "dry-run": Flags.boolean({ description: "show what would happen, and change nothing" }),
  yes: Flags.boolean({
    char: "y",
    description: "accepted for scripts; this command never prompts",
  }),
} as const;

/** Flags of the commands that read or change the trust directory. */
export const trustFlags = {
  "trust-dir": Flags.string({
    description: "default: the server's tc-trust-dir, else <config-dir>/tc-trust.d",
  }),
  output: outputFlag("text", "json"),
};

export const progressFlag = {
  progress: Flags.string({
    options: ["auto", "json", "off"],
    default: "auto",
    description: "progress on stderr; auto shows a bar on a terminal",
  }),
} as const;
