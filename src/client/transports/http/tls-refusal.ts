/** Recognises the ways in which TLS is refused, and says for each what to do about it. */
import type { Credentials } from "../../../api/credentials.ts";
import { enrolledUri, rolesOf } from "../../../security/certificate.ts";
import { filesOfBundle, isSeparate } from "../../../security/separate-files.ts";

/** A refusal that neither a retry nor another endpoint can fix. */
export class TlsRefusal extends Error {
  override readonly name = "TlsRefusal";
  /** The side that does not trust the other, if that is the reason. */
  readonly by: "us" | "them" | undefined;
  /** True if the server's certificate has expired. */
  readonly isExpired: boolean;

  constructor(message: string, options: ErrorOptions & { by?: TlsRefusal["by"] } = {}) {
    super(message, options);
    this.by = options.by;
    this.isExpired = (options.cause as NodeJS.ErrnoException)?.code === "CERT_HAS_EXPIRED";
  }
}

/** The server's certificate does not lead to a CA that we trust. */
const untrustedCodes = new Set([
  "CERT_SIGNATURE_FAILURE",
  "CERT_UNTRUSTED",
  "DEPTH_ZERO_SELF_SIGNED_CERT",
  "SELF_SIGNED_CERT_IN_CHAIN",
  "UNABLE_TO_GET_ISSUER_CERT",
  "UNABLE_TO_GET_ISSUER_CERT_LOCALLY",
  "UNABLE_TO_VERIFY_LEAF_SIGNATURE",
]);

/** Other faults of the server's certificate, and what to do where that is not obvious. */
const serverFaults = new Map([
  ["CERT_CHAIN_TOO_LONG", ""],
  ["CERT_HAS_EXPIRED", "; it or its CA must be issued anew (lockd auth new server --force)"],
  ["CERT_NOT_YET_VALID", "; check the clock of this machine"],
  ["CERT_REJECTED", ""],
  ["CERT_REVOKED", ""],
  ["ERR_TLS_CERT_ALTNAME_INVALID", ""],
  ["HOSTNAME_MISMATCH", ""],
  ["INVALID_CA", ""],
  ["INVALID_PURPOSE", "; the server needs a server bundle (lockd auth new server)"],
  ["PATH_LENGTH_EXCEEDED", ""],
]);

const ownCaFaults = new Map([
  ["CERT_HAS_EXPIRED", "; have your CA renew it, or its own certificate"],
  ["INVALID_PURPOSE", "; have your CA issue it with the usage serverAuth"],
]);

/** True if the certificate comes from the user's own CA, where `lockd auth new` is of no help. */
function isOfOwnCa({ source, uris }: Credentials): boolean {
  return isSeparate(source) || rolesOf(uris).length === 0;
}

/** The other side's alerts about our certificate. */
const alertCode = /^ERR_SSL_.*ALERT_(.*(?:CERTIFICATE|UNKNOWN_CA|ACCESS_DENIED|HANDSHAKE_F).*)$/;

/**
 * The refusal that a socket's error stands for, if it is one. `presented` is the client's
 * credentials, or else the advice for a client without a bundle.
 */
export function tlsRefusal(
  error: unknown,
  presented: Credentials | string,
): TlsRefusal | undefined {
  if (error instanceof TlsRefusal) return error;
  if (!(error instanceof Error)) return undefined;
  const text = refusalText(error, presented);
  return text === undefined
    ? tlsRefusal(error.cause, presented)
    : new TlsRefusal(text, { cause: error, by: distrustIn(error) });
}

function distrustIn(error: Error): TlsRefusal["by"] {
  const code = "code" in error ? String(error.code) : "";
  if (untrustedCodes.has(code)) return "us";
  return alertCode.test(code) ? "them" : undefined;
}

function refusalText(error: Error, presented: Credentials | string): string | undefined {
  const code = "code" in error ? String(error.code) : "";
  const hasOwnCa = typeof presented !== "string" && isOfOwnCa(presented);
  const advice = (hasOwnCa ? ownCaFaults.get(code) : undefined) ?? serverFaults.get(code);
  if (advice !== undefined) return `the server's certificate is unfit (${error.message})${advice}`;
  if (untrustedCodes.has(code) && hasOwnCa) {
    return (
      `the server's certificate is not from a CA in ${filesOfBundle(presented.source).at(-1)}; ` +
      "add its CA there, add missing intermediate CAs to the server's certificate file, or check " +
      `the address${namesakeAdvice(error)}`
    );
  }
  if (untrustedCodes.has(code)) {
    return typeof presented === "string"
      ? `this system does not trust the server's certificate (${error.message}); ${presented}`
      : `the server's certificate is not from the CA in ${presented.source}; ` +
          `use a bundle made with that server's CA, or check the address${namesakeAdvice(error)}`;
  }
  const alert = alertCode.exec(code)?.[1]?.toLowerCase().replaceAll("_", " ");
  if (alert === undefined) return undefined;
  return typeof presented === "string"
    ? `the server wants a client certificate (${alert}); ${presented}`
    : `the server does not accept ${certificateText(presented)} (${alert}); ${logAdvice}`;
}

/**
 * Advice for trusted CAs that share a name: OpenSSL tries only the first of them for a certificate
 * without an authority key identifier.
 */
export function namesakeAdvice(error: unknown): string {
  const isMeant =
    error instanceof Error && "code" in error && error.code === "CERT_SIGNATURE_FAILURE";
  return isMeant
    ? "; if two trusted CAs have one name, that certificate needs an authority key identifier"
    : "";
}

const logAdvice = "the server's log says why (mtls.refused)";

export function certificateText({ identity, source }: Credentials): string {
  return `the certificate ${identity} in ${filesOfBundle(source)[0]}`;
}

/** The server completes the handshake and then hangs up, without an alert. */
export function closedOnUs(credentials: Credentials): TlsRefusal {
  const message =
    `the server hangs up on ${certificateText(credentials)}: it is revoked, or not trusted ` +
    "there; if `lockd auth revoke --list` on the server shows its serial, get a new " +
    `certificate; if not, ${logAdvice}`;
  return new TlsRefusal(message, { by: "them" });
}

/** Our own certificate is expired or not yet valid, which needs no server to find out. */
export function outOfDate(credentials: Credentials, nowMs: number): TlsRefusal | undefined {
  const { notBefore, notAfter } = credentials;
  const text = (date: Date) => date.toISOString().replace(".000", "");
  if (nowMs > notAfter.getTime()) {
    const next = renewalAdvice(credentials);
    return new TlsRefusal(`${certificateText(credentials)} expired at ${text(notAfter)}; ${next}`);
  }
  if (!(nowMs < notBefore.getTime())) return undefined;
  const next = "check the clock of this machine";
  return new TlsRefusal(
    `${certificateText(credentials)} is not valid before ${text(notBefore)}; ${next}`,
  );
}

export function renewalAdvice(credentials: Credentials): string {
  if (isOfOwnCa(credentials)) return "have your CA renew it";
  const { uris, source } = credentials;
  const role = rolesOf(uris)[0]?.role ?? "sdk";
  if (!uris.includes(enrolledUri)) {
    const kind = { sdk: "client", tc: "tcclient", server: "server" }[role];
    return `have a new one made with \`lockd auth new ${kind}\``;
  }
  return role === "server" || source.endsWith("/tc-client.pem")
    ? "get a token with `lockd tc invite NAME --standby`, and run `lockd tc join TOKEN`"
    : "get a token with `lockd tc invite --client`, and run `lockd connect TOKEN`";
}

/** Recognises how lockd servers respond to plain HTTP on a TLS port. */
export function plainHttpRefusal(url: string, body: Uint8Array): TlsRefusal | undefined {
  if (!Buffer.from(body).includes("an HTTP request to an HTTPS server")) return undefined;
  return new TlsRefusal(`the server there uses TLS; write ${url.replace(/^http:/, "https:")}`);
}
