/** Selects a bundle: one PEM file with a certificate, its private key and its CA's certificate. */
export interface BundleOptions {
  /** Path of the bundle, read once; a leading `~/`, `$VAR` and `${VAR}` are expanded. */
  bundlePath?: string | undefined;
  /** False uses `bundlePath` without expanding it. Default true. */
  bundlePathExpand?: boolean | undefined;
  /** The content of a bundle, instead of `bundlePath`. */
  bundlePem?: string | Uint8Array | undefined;
}

/** The contents of a client bundle. Plain data, so that it can be passed to a worker thread. */
export interface Credentials {
  /** The file's path, or `bundlePem`. */
  readonly source: string;
  /** The holder's name in logs and owners, such as `CN=worker-1#2f1c9a`. */
  readonly identity: string;
  readonly notBefore: Date;
  readonly notAfter: Date;
  /** The URIs among the certificate's alternative names. */
  readonly uris: readonly string[];
  /** Rights by namespace; `ALL` stands for those that are not listed. */
  readonly claims: ReadonlyMap<string, "r" | "w" | "rw">;
  /** The namespaces that the claims name and allow to read; undefined if every one may be read. */
  readonly readable: readonly string[] | undefined;
  /** The server's certificate must have exactly one `spiffe://lockd/` URI, with the server role. */
  readonly wantsServerRole?: boolean;
  /** PEM texts as `node:tls` takes them. `key` is the private key: keep it out of logs. */
  readonly tls: {
    readonly ca: string[];
    readonly cert: string;
    readonly key: string;
    readonly allowPartialTrustChain?: boolean;
  };
}
