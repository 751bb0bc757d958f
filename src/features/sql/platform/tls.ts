/** `sslmode` and the files of certificates, read as libpq reads them. */
import { existsSync, readdirSync, statSync } from "node:fs";
import { isIP } from "node:net";
import path from "node:path";
import tls, { type ConnectionOptions, type SecureVersion } from "node:tls";
import { isDeepStrictEqual } from "node:util";
import { refuseSecret } from "../../../api/errors.ts";
import { orUndefined } from "../../../api/or-undefined.ts";
import { UsageError, unreadableFile } from "../../../api/usage-error.ts";
import { toUtf8 } from "../../../platform/bytes/text-encoding.ts";
import { readSmallFile } from "../../../platform/files/small-file.ts";
import type { Options } from "../../../platform/postgres-options.ts";

export type SslMode = "disable" | "prefer" | "require" | "verify-ca" | "verify-full";

/** The `sslmode` that all options together ask for. @throws UsageError if they contradict it */
export function sslModeOf(options: Options): SslMode {
  const { sslmode = "prefer", sslrootcert, sslaccept } = options;
  const isWeak = ["disable", "allow", "prefer"].includes(sslmode);
  const verifies =
    (sslrootcert === "system" && "sslrootcert=system") ||
    (sslaccept === "strict" && "sslaccept=strict");
  const encrypts =
    (options.ssl && "ssl=true") ||
    (options.requiressl === "1" && "requiressl=1") ||
    (options.sslnegotiation === "direct" && "sslnegotiation=direct");
  if (sslmode === "disable" && (verifies || encrypts)) {
    throw new UsageError(`${verifies || encrypts} needs TLS, but sslmode is disable`);
  }
  if (verifies) return "verify-full";
  if (sslmode === "no-verify" || (encrypts && isWeak)) return "require";
  return sslmode === "allow" ? "prefer" : (sslmode as SslMode);
}

/**
 * Returns what gives each new connection its TLS options. It reads the files again, because
 * certificates and revocation lists get renewed, and keeps the last good ones if that fails.
 * @param home holds `.postgresql`, with the default files
 * @throws UsageError
 */
export function tlsSource(mode: SslMode, options: Options, home: string): () => ConnectionOptions {
  let files = readFiles(mode, options, home);
  let current = connectionOptions(mode, files);
  const refresh = (): void => {
    const next = readFiles(mode, options, home);
    if (!isDeepStrictEqual(next, files)) {
      files = next;
      current = connectionOptions(mode, next);
    }
  };
  return () => {
    orUndefined(refresh);
    return current;
  };
}

function readFiles(mode: SslMode, options: Options, home: string): ConnectionOptions {
  const fileOf = (name: string, usual: string): string | undefined =>
    options[name] ?? [path.join(home, ".postgresql", usual)].find(existsSync);
  const root = fileOf("sslrootcert", "root.crt");
  const crl = options.sslcrldir ? options.sslcrl : fileOf("sslcrl", "root.crl");
  const cert = options.sslcertmode === "disable" ? undefined : fileOf("sslcert", "postgresql.crt");
  const version = (text: string) => text.replace(/^tlsv/i, "TLSv") as SecureVersion;
  const own = {
    cert: cert && read("sslcert", cert),
    key: cert && privateKey(cert, fileOf("sslkey", "postgresql.key")),
    passphrase: options.sslpassword,
    minVersion: version(options.ssl_min_protocol_version ?? "TLSv1.2"),
    maxVersion: version(options.ssl_max_protocol_version ?? "TLSv1.3"),
  };
  // The empty list saves loading the CAs of Node.js.
  if (!root && !mode.startsWith("verify")) return { ...own, ca: [], rejectUnauthorized: false };
  const ca = root === "system" ? systemCas() : root && read("sslrootcert", root);
  return { ...own, ca, crl: revocationLists(crl, options.sslcrldir), rejectUnauthorized: true };
}

function connectionOptions(mode: SslMode, files: ConnectionOptions): ConnectionOptions {
  // A public CA vouches for anybody's host, so without a CA of one's own the name must match.
  const checksName = mode === "verify-full" || files.ca === undefined;
  try {
    return {
      secureContext: tls.createSecureContext(files),
      rejectUnauthorized: files.rejectUnauthorized,
      checkServerIdentity: checksName ? checkName : () => undefined,
    };
  } catch (error) {
    throw unreadableFile("sslcert, sslkey (with sslpassword) or sslcrl", error);
  }
}

/** Unlike Node.js, libpq also finds an address in the common name. */
function checkName(host: string, cert: tls.PeerCertificate): Error | undefined {
  const isInCommonName = isIP(host) !== 0 && !cert.subjectaltname && cert.subject?.CN === host;
  return isInCommonName ? undefined : tls.checkServerIdentity(host, cert);
}

/** Undefined, which means the CAs of Node.js, on a system that has none. */
function systemCas(): string[] | undefined {
  const system = tls.getCACertificates("system");
  return system.length === 0 ? undefined : [...system, ...tls.getCACertificates("extra")];
}

function read(name: string, file: string): Buffer {
  refuseSecret(file, `the path in ${name}`);
  try {
    return Buffer.from(toUtf8(readSmallFile(file), "its content"));
  } catch (error) {
    throw unreadableFile(`${name} ${file}`, error);
  }
}

function privateKey(cert: string, file: string | undefined): Buffer {
  if (file === undefined) {
    throw new UsageError(`sslcert ${cert} needs an sslkey; the server's CA belongs in sslrootcert`);
  }
  const key = read("sslkey", file);
  const { mode, uid } = statSync(file);
  if ((mode & (uid === 0 ? 0o037 : 0o077)) === 0) return key;
  throw new UsageError(`sslkey ${file} is open to others; give it mode 0600, or 0640 if root's`);
}

/** One text for each list, because Node.js reads only the first list of a text. */
function revocationLists(file: string | undefined, directory: string | undefined): string[] {
  const listsIn = (name: string, source: string, files: readonly string[]): string[] => {
    const text = files.map((one) => read(name, one)).join("\n");
    const lists = text.match(/-----BEGIN X509 CRL-----[^-]*-----END X509 CRL-----/g);
    if (lists === null) throw new UsageError(`${name} ${source} holds no revocation list`);
    return lists;
  };
  const lists = file === undefined ? [] : listsIn("sslcrl", file, [file]);
  if (directory === undefined) return lists;
  // `openssl rehash` gives the lists these names.
  const names = orUndefined(() => readdirSync(directory))?.filter((name) => /\.r\d+$/.test(name));
  const files = (names ?? []).map((name) => path.join(directory, name));
  return [...lists, ...listsIn("sslcrldir", directory, files)];
}
