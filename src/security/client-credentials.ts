/** Reads the credentials of a client from its bundle: TLS options, identity and rights. */

import path from "node:path";
import type { BundleOptions, CertificateOptions, Credentials } from "../api/credentials.ts";
import { LockdConfigError } from "../api/errors.ts";
import { orUndefined } from "../api/or-undefined.ts";
import { isSecret } from "../api/secrets.ts";
import {
  type ClientBundle,
  issuerAmong,
  parseClientBundle,
  parseServerBundle,
  tlsOptionsOf,
} from "./bundle.ts";
import { expandPath, readBundleFile } from "./bundle-file.ts";
import { altNamesOf, expiryWarningMs, identityOf, rolesOf } from "./certificate.ts";
import { type Claims, grants, readClaims, wildcard } from "./claims.ts";
import { stampOf } from "./file-stamp.ts";
import { parseServerNames } from "./identities.ts";
import { formatPem } from "./pem.ts";
import { separateBundle, type TlsSetting } from "./separate-files.ts";

/** @throws invalid_bundle */
export function credentialsIn(content: string | Uint8Array, source: string): Credentials {
  return credentialsOf(parseClientBundle(content, source), source);
}

export function credentialsOf(bundle: ClientBundle, source: string): Credentials {
  const { leaf } = bundle;
  const { uris } = altNamesOf(leaf);
  // Malformed claims grant nothing; the server says what is wrong with them.
  const claims: Claims = orUndefined(() => readClaims(uris)) ?? new Map();
  const { ca, cert, key, allowPartialTrustChain } = tlsOptionsOf(bundle);
  const issuer = issuerAmong(bundle.cas, bundle.chain.at(-1) ?? leaf);
  return {
    source,
    identity: identityOf(leaf),
    notBefore: new Date(leaf.validFrom),
    notAfter: new Date(leaf.validTo),
    caWarnsAt: issuer && new Date(issuer.validToDate.getTime() - expiryWarningMs(issuer)),
    uris,
    claims,
    // The rights of a certificate that lockd did not issue may be in the server's rights file.
    readable: claims.size === 0 && rolesOf(uris).length === 0 ? undefined : readableOf(claims),
    tls: { ca, cert, key: String(key), allowPartialTrustChain },
  };
}

/** Also accepts servers of these CAs; an entry may be a single server's certificate too. */
export function alsoTrusting(credentials: Credentials, pems: readonly string[]): Credentials {
  const ca = [...new Set([...credentials.tls.ca, ...pems])];
  const otherCas = [...(credentials.otherCas ?? []), ...pems];
  return { ...credentials, otherCas, tls: { ...credentials.tls, ca } };
}

/** The present content of the files, with the same demands on servers. @throws invalid_bundle */
export function readAgain(old: Credentials): Credentials {
  const fresh = { ...old, ...readCredentials(old.source), otherCas: [] };
  return alsoTrusting(fresh, old.otherCas ?? []);
}

/**
 * The credentials, accepting only a server with one of the names in `text`. A demand that could not
 * be checked is an error: ignoring it would let the user believe in it. @throws LockdConfigError
 */
export function withServerName(
  credentials: Credentials | undefined,
  text: string | undefined,
  { option, urls }: { readonly option: string; readonly urls: readonly string[] },
): Credentials | undefined {
  if (text === undefined) return credentials;
  const serverNames = parseServerNames(text, option);
  if (credentials !== undefined && !urls.some((url) => url.startsWith("http:"))) {
    return { ...credentials, serverNames };
  }
  const needs = "mutual TLS: a client certificate, and no http:// endpoint";
  throw new LockdConfigError("invalid_option", `${option} needs ${needs}`);
}

function readableOf(claims: Claims): string[] | undefined {
  const readable = [...claims].flatMap(([name, perm]) => (grants(perm, "read") ? [name] : []));
  if (claims.has(wildcard) && readable.length === claims.size) return undefined;
  return readable.filter((name) => name !== wildcard).sort();
}

/** Reads a client bundle; the path is not expanded. @throws invalid_bundle */
export function readCredentials(file: string): Credentials {
  const fileStamp = stampOf([file]);
  return { ...credentialsIn(readBundleFile(file, "client"), file), fileStamp };
}

/**
 * Reads a client bundle from a path (with `~` and `$VAR`) or from PEM text or bytes.
 *
 * @example const { identity, notAfter } = loadBundle("~/.lockd/client.pem");
 * @throws LockdConfigError when it cannot be read, or lacks a certificate, its key or the CA
 */
export function loadBundle(pathOrPem: string | Uint8Array): Credentials {
  if (isPath(pathOrPem)) return readCredentials(expandPath(pathOrPem, process.env));
  return credentialsIn(pathOrPem, "bundlePem");
}

/** Text of several lines is never taken for a path: an error would print it, key and all. */
function isPath(provided: unknown): provided is string {
  return (
    typeof provided === "string" &&
    !/\n|-----/.test(provided) &&
    !isSecret(provided) &&
    provided.length < 1_024
  );
}

/** The bundle that the options of the library name, not yet read. @throws LockdConfigError */
export function namedBundle(options: CertificateOptions) {
  const { bundlePath, bundlePem, bundlePathExpand = true } = options;
  const invalid = (message: string) => new LockdConfigError("invalid_option", message);
  const file = separateFilesIn(options);
  if (file !== undefined) {
    if ((bundlePath ?? bundlePem) === undefined) return { file };
    throw invalid("give a bundle or tlsCertPath, not both");
  }
  if (bundlePath === undefined) {
    if (bundlePem === undefined) return undefined;
    if (typeof bundlePem === "string" || ArrayBuffer.isView(bundlePem)) return { pem: bundlePem };
    throw invalid("bundlePem must be PEM text or its bytes");
  }
  if (bundlePem !== undefined) throw invalid("give bundlePath or bundlePem, not both");
  if (!isPath(bundlePath) || bundlePath.trim() === "") {
    throw invalid("bundlePath must be the path of a file; the content of one goes in bundlePem");
  }
  return { file: bundlePathExpand ? expandPath(bundlePath, process.env) : bundlePath };
}

const tlsOptions = {
  "tls-cert": "tlsCertPath",
  "tls-key": "tlsKeyPath",
  "tls-ca": "tlsCaPath",
} as const;

function separateFilesIn(options: CertificateOptions): string | undefined {
  const pathOf = (setting: TlsSetting) => {
    const text = options[tlsOptions[setting]];
    if (text === undefined) return undefined;
    if (!isPath(text) || text.trim() === "") {
      const message = `${tlsOptions[setting]} must be the path of a file`;
      throw new LockdConfigError("invalid_option", message);
    }
    return options.bundlePathExpand === false ? path.resolve(text) : expandPath(text, process.env);
  };
  return separateBundle(pathOf, (setting) => tlsOptions[setting]);
}

/** Undefined when the options name no bundle. @throws LockdConfigError */
export function namedCredentials(options: CertificateOptions): Credentials | undefined {
  const named = namedBundle(options);
  if (named === undefined) return undefined;
  return named.file === undefined
    ? credentialsIn(named.pem, "bundlePem")
    : readCredentials(named.file);
}

/** The named bundle as PEM text, read now so that every thread gets the same one. */
export function namedBundleText(options: BundleOptions): string | undefined {
  const named = namedBundle(options);
  if (named === undefined) return undefined;
  const { file, pem } = named;
  const content = file === undefined ? pem : readBundleFile(file, "server");
  return formatPem(parseServerBundle(content, file ?? "bundlePem").blocks);
}
