/** Selects a bundle: one PEM file with a certificate, its private key and its CA's certificate. */
export interface BundleOptions {
  /**
   * Path of the bundle, which a client reads again when it changes. A leading `~/`, `$VAR` and
   * `${VAR}` are expanded.
   */
  bundlePath?: string | undefined;
  /** False uses `bundlePath` without expanding it. Default true. */
  bundlePathExpand?: boolean | undefined;
  /** The content of a bundle, instead of `bundlePath`. */
  bundlePem?: string | Uint8Array | undefined;
  /**
   * A DNS name, IP address or SPIFFE id that the server's certificate must have; several are
   * separated by commas. Default: the endpoint's host, unless the certificate names a lockd server.
   */
  serverName?: string | undefined;
}

/** A bundle, or separate files for certificate, key and CA; these too are read when they change. */
export interface CertificateOptions extends BundleOptions {
  /** Path of the client's certificate, which intermediate CAs may follow. */
  tlsCertPath?: string | undefined;
  /** Path of its private key. */
  tlsKeyPath?: string | undefined;
  /** Path of the CAs whose servers are trusted. */
  tlsCaPath?: string | undefined;
}

/** The contents of a client bundle. Plain data, so that it can be passed to a worker thread. */
export interface Credentials {
  /** Where the bundle came from, for messages: its path, or the literal text "bundlePem". */
  readonly source: string;
  /** The client's name in logs and lease owners: subject and serial, as `CN=worker-1#2f1c9a`. */
  readonly identity: string;
  readonly notBefore: Date;
  readonly notAfter: Date;
  /** From when the client warns that the CA of its certificate expires. */
  readonly caWarnsAt?: Date | undefined;
  /** The URIs among the certificate's alternative names. */
  readonly uris: readonly string[];
  /** Rights by namespace. The entry `ALL` applies to every namespace without its own entry. */
  readonly claims: ReadonlyMap<string, "r" | "w" | "rw">;
  /** The namespaces that `claims` names with a right to read; undefined if all may be read. */
  readonly readable: readonly string[] | undefined;
  /** If true, the server's only `spiffe://lockd/` URI must begin with `spiffe://lockd/server/`. */
  readonly wantsServerRole?: boolean;
  /** The server's certificate must have one of these names, such as `dns:locks.example.org`. */
  readonly serverNames?: readonly string[] | undefined;
  /** The version of the files of `source` that was read; undefined if there are none to watch. */
  readonly fileStamp?: string | undefined;
  /** The CAs in `tls.ca` that do not come from those files. */
  readonly otherCas?: readonly string[] | undefined;
  /** PEM texts as `node:tls` takes them. `key` is the private key: keep it out of logs. */
  readonly tls: {
    readonly ca: string[];
    readonly cert: string;
    readonly key: string;
    readonly allowPartialTrustChain?: boolean;
  };
}
