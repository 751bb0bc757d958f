/** What an error of PostgreSQL or of a driver means, and what the user can do about it. */
import { failure, LockdError } from "../../../api/errors.ts";
import { orUndefined } from "../../../api/or-undefined.ts";
import { withoutSecrets } from "../../../platform/text.ts";

/** The fields that drivers add to their errors. */
interface DriverError {
  readonly message?: string;
  readonly code?: string;
  readonly severity?: string;
  /** The function or trigger in which the server raised the error. */
  readonly where?: string;
  /** The function of the server's own source. The errors of a pooler have none. */
  readonly routine?: string;
  readonly cause?: unknown;
  readonly errors?: readonly unknown[];
  /** Sequelize's. */
  readonly original?: unknown;
  /** Prisma's. */
  readonly meta?: { readonly code?: string; readonly driverAdapterError?: unknown };
  readonly originalCode?: string;
}

/** The error that the server or the socket raised, which ORMs wrap in their own. */
export function innermost(error: unknown): DriverError {
  // A handler may have thrown anything, also a value whose fields throw.
  return orUndefined(() => unwrapped(error, 4)) ?? {};
}

function unwrapped(error: unknown, depthMax: number): DriverError {
  const outer: DriverError = typeof error === "object" && error ? error : { message: `${error}` };
  const inner =
    outer.meta?.driverAdapterError ?? outer.original ?? outer.cause ?? outer.errors?.[0];
  // The wrappers of Prisma 8 have a severity too, but in lower case.
  const isOfServer = outer.severity !== undefined && outer.severity !== "error";
  const isLast = inner === undefined || isOfServer || depthMax === 0;
  return isLast ? outer : unwrapped(inner, depthMax - 1);
}

/** The five characters by which the server names an error; undefined if it sent none. */
export function sqlState(error: unknown): string | undefined {
  const { severity, code, meta, originalCode } = innermost(error);
  const state = severity === undefined ? (originalCode ?? meta?.code) : code;
  return /^[0-9A-Z]{5}$/.test(state ?? "") ? state : undefined;
}

/**
 * What the patterns below are matched against: `CODE message`, with `NO_CODE` for an error that has
 * none. The message is needed because poolers and drivers often send no precise code.
 */
function signatureOf(error: unknown): string {
  const { code, message } = innermost(error);
  const text = typeof message === "string" ? message.replace(/\s+/g, " ") : "";
  return `${sqlState(error) ?? (code || "NO_CODE")} ${text}`;
}

/** How the server and the drivers say that a connection is gone. */
const lostConnection = [
  /^(080..|57P0.|25P0[34]|CONNECTION_CLOSED|P1017|DRIVER\.NOT_CONNECTED) /,
  // Knex puts the statement before the message of `pg`.
  /^NO_CODE ((.* - )?Connection terminated|.* not queryable)/,
  // TypeORM releases a connection as soon as it breaks.
  /^NO_CODE .*query runner (was )?already released/i,
];

export function isConnectionLost(error: unknown): boolean {
  const { code, severity } = innermost(error);
  // A pooler ends connections with this state. From the server it means wrong parameters.
  if (code === "08P01") return severity === "FATAL";
  return lostConnection.some((pattern) => pattern.test(signatureOf(error)));
}

export interface Diagnosis {
  /** `unavailable` may pass by itself, `unusable` needs a person, `other` is an error in SQL. */
  readonly kind: "unavailable" | "unusable" | "other";
  /** The cause and the fix. */
  readonly text: string;
}

/** The server does not meet what the connection's options demand of a login. */
export function refusedLogin(message: string): Error {
  return Object.assign(new Error(message), { code: "LOGIN_REFUSED" });
}

/** A certificate that is not trusted, or a handshake in which the two sides did not agree. */
const failedHandshake = new RegExp(
  "^\\w*(CERT|SIGNATURE|CRL|INVALID_CA|INVALID_PURPOSE)|" +
    "^(EPROTO|ERR_SSL\\w*) .*(protocol|unknown ca|certificate|handshake)",
);

export function isFailedHandshake(error: unknown): boolean {
  return failedHandshake.test(signatureOf(error));
}

const fixes: readonly (readonly [RegExp, string])[] = [
  [
    /^28P01|^(08P01|XX000|NO_CODE) .*(authentication failed|password)/,
    "check the user, and the password in PGPASSWORD, ~/.pgpass (mode 0600) or the URL",
  ],
  [/^XX000 .*\b(user|role|endpoint)\b.* not (found|exist|be found)/i, "check the user and host"],
  [/^28/, "check the user, sslmode, and the server's pg_hba.conf"],
  [/^3D000|^08P01 no such database/, "create the database, or correct its name"],
  [/^08P01 unsupported startup parameter/, "add it to the pooler's ignore_startup_parameters"],
  [/^42501/, "grant that right, or connect as a role that has it"],
  [/^25006/, "connect to the primary, not to a standby or a read-only database"],
  [/^LOGIN_REFUSED/, "check the address, and the server's ssl and pg_hba.conf"],
  [/^NO_CODE .*support SSL/, "turn ssl on there, or check sslmode, sslrootcert and PGREQUIRESSL"],
  [
    /^(EPROTO|ERR_SSL\w*) .*protocol/,
    "check ssl_min_protocol_version and ssl_max_protocol_version, here and on the server",
  ],
  [
    failedHandshake,
    "check sslmode, the server's CA in sslrootcert, sslcrl, sslcert, and ~/.postgresql",
  ],
];

/** Lack of resources, shutdowns, timeouts, and conflicts with other sessions. */
const passingStates = /^(53|57|58|40|55P03)/;

export function diagnose(error: unknown): Diagnosis {
  const { code = "", message = "", routine } = innermost(error);
  const state = sqlState(error);
  const cause = withoutSecrets(message.trim().replace(/\s+/g, " ") || code);
  const [, fix] = fixes.find(([pattern]) => pattern.test(signatureOf(error))) ?? [];
  if (fix !== undefined) return { kind: "unusable", text: `PostgreSQL: ${cause}; ${fix}` };
  if (state === undefined && /^Cannot read properties|is not a function/.test(cause)) {
    return { kind: "unavailable", text: `the driver has failed: ${cause}; check how it is called` };
  }
  if (state === undefined) {
    const text = `PostgreSQL cannot be reached: ${cause}; check that it runs, and its address`;
    return { kind: "unavailable", text };
  }
  // The poolers of Supabase and Neon send the state of an internal error for each of their own.
  const isOfPooler = state === "XX000" && routine === undefined;
  const mayPass = isOfPooler || passingStates.test(state) || isConnectionLost(error);
  const kind = mayPass ? "unavailable" : "other";
  return { kind, text: `PostgreSQL: ${cause} (SQLSTATE ${state})` };
}

/** How lockd, drivers and poolers say that a wait for a connection has run out. */
const timeouts = /not responded within|time(d )?out|in the given time/i;

/** True for an outage other than a timeout, which a job that fills its own pool would get too. */
export function isRefusedConnection(error: unknown): boolean {
  const isOutage = error instanceof LockdError && error.code === "database_unavailable";
  return isOutage && !timeouts.test(error.message);
}

/** For a failure to connect, or of one of lockd's own statements. */
export function databaseFailure(error: unknown): LockdError {
  if (error instanceof LockdError) return error;
  const { kind, text } = diagnose(error);
  const code = kind === "unavailable" ? "database_unavailable" : "database_unusable";
  return failure(code, text, { cause: error });
}
