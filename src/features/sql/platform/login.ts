/** Logs in on one connection, within `require_auth` and `channel_binding`, which `pg` lacks. */
import { statSync } from "node:fs";
import { TLSSocket } from "node:tls";
import type { Client } from "pg";
import { orUndefined } from "../../../api/or-undefined.ts";
import { readText } from "../../../platform/bytes/text-encoding.ts";
import { readSmallFile } from "../../../platform/files/small-file.ts";
import type { Options } from "../../../platform/postgres-options.ts";
import { refusedLogin } from "./failures.ts";

/** The server's requests for a password, with their names in `require_auth`. */
const methods = {
  authenticationCleartextPassword: "password",
  authenticationMD5Password: "md5",
  authenticationSASL: "scram-sha-256",
};

/** Connects the client. After a failure, its socket is closed. */
export async function logIn(client: Client, options: Options): Promise<void> {
  const { connection } = client;
  let used = "none";
  let isBound = false;
  let refusal: Error | undefined;
  const check = (method: string): void => {
    const { stream } = connection;
    const isTls = stream instanceof TLSSocket;
    const isOther = isTls && stream.alpnProtocol !== "postgresql";
    const unmet = unmetDemand(options, { method, isBound: isTls && isBound, isOther });
    if (unmet === undefined) return;
    refusal ??= refusedLogin(unmet);
    stream.destroy();
  };
  for (const [event, method] of Object.entries(methods)) {
    // This runs before the driver's listener, which then finds the socket closed.
    connection.prependListener(event, ({ mechanisms = [] }: { mechanisms?: string[] }) => {
      isBound = mechanisms.includes("SCRAM-SHA-256-PLUS");
      used = event === "authenticationSASL" ? "none" : method;
      check(method);
    });
  }
  // SCRAM counts only with its last message. The driver fails the login if that proof is wrong.
  connection.on("authenticationSASLFinal", () => {
    used = methods.authenticationSASL;
  });
  // The statement that is running gets the error too. Without a listener it ends the process.
  client.on("error", () => {});
  connection.once("error", () => connection.stream.destroy());
  try {
    await client.connect();
    check(used);
    if (refusal !== undefined) throw refusal;
  } catch (error) {
    // After a failed login `pg` leaves the socket open.
    connection.stream.destroy();
    throw refusal ?? error;
  }
}

interface Login {
  readonly method: string;
  /** The server offers SCRAM with channel binding, which the driver then chooses. */
  readonly isBound: boolean;
  /** The server has not named PostgreSQL's protocol in the TLS handshake. */
  readonly isOther: boolean;
}

function unmetDemand(options: Options, { method, isBound, isOther }: Login): string | undefined {
  const { require_auth: listed, channel_binding, sslnegotiation } = options;
  const offer = `the server offers the login method ${method}`;
  const isListed = listed?.replaceAll("!", "").split(",").includes(method);
  if (listed !== undefined && isListed === listed.startsWith("!")) {
    return `${offer}, which require_auth=${listed} does not allow`;
  }
  if (channel_binding === "require" && !(isBound && method === methods.authenticationSASL)) {
    return `${offer} without channel binding, but channel_binding=require needs SCRAM over TLS`;
  }
  if (sslnegotiation !== "direct" || !isOther) return undefined;
  return "the server does not confirm PostgreSQL's protocol, as sslnegotiation=direct needs";
}

/** Lines are `host:port:database:user:password`. As in `psql`, a file open to others is ignored. */
export function passwordInFile(file: string, wanted: readonly string[]): string | undefined {
  const bytes = orUndefined(() => (statSync(file).mode & 0o077 ? undefined : readSmallFile(file)));
  if (bytes === undefined) return undefined;
  for (const line of readText(bytes, file).split(/\r?\n/)) {
    const fields = [...`${line}:`.matchAll(/((?:\\.|[^:\\])*):/g)].map(([, field = ""]) => field);
    const plain = fields.map((field) => field.replace(/\\(.)/g, "$1"));
    if (wanted.every((one, at) => fields[at] === "*" || plain[at] === one)) return plain[4];
  }
  return undefined;
}
