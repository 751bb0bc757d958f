/** The call by which a machine gets its certificates, and renews them. */

/** Each public key is an Ed25519 key in 64 lower-case hex digits. */
export interface EnrolRequest {
  /** The key of the client or server certificate. */
  readonly publicKey?: string | undefined;
  /** For a server: the key of its TC client certificate. */
  readonly tcPublicKey?: string | undefined;
  /** For a server: the URL at which the others reach it, `https://HOST:PORT`. */
  readonly self?: string | undefined;
  /** An invitation for another name is refused, and stays unused. */
  readonly expectedName?: string | undefined;
}

export interface IssuedCertificates {
  /** The client or server certificate, in PEM. */
  readonly certificate: string;
  /** For a server: its TC client certificate, in PEM. */
  readonly tcCertificate?: string | undefined;
}

export interface Enrolment extends IssuedCertificates {
  /** The CA's certificate, in PEM. */
  readonly ca: string;
  /** The name of the island or client. */
  readonly name: string;
  /** The rights in namespaces, such as `default=rw`. */
  readonly rights: string;
  /** The island of the responding server, if it has a name. */
  readonly inviterName?: string | undefined;
  /** The URL of the responding server. */
  readonly inviterEndpoint: string;
  /** The servers of the cluster, with the names of their islands. */
  readonly servers: readonly { readonly name?: string | undefined; readonly endpoint: string }[];
  /** For a new server: the cluster's witness, if the invitation names one. */
  readonly witness?: string | undefined;
  /** For a new server: the island that had its address before, if any. */
  readonly formerIsland?: string | undefined;
  /** For a server: the serials that the responding server refuses. */
  readonly revoked: readonly string[];
}

export interface Enrolling {
  /**
   * Issues certificates for the given public keys. The caller presents the key of an invitation,
   * or the certificate that it wants to renew; name and rights come from that alone. For an
   * invitation, the same request gets the same certificates again.
   * @throws invalid_body, invitation_invalid, invitation_used, enrolment_refused
   */
  enrol(request: EnrolRequest): Promise<Enrolment>;
}
