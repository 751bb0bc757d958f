/** Access control: the permissions that a call needs, and the callers that hold them. */

/** The access that a caller needs in a namespace; `any`: read or write. */
export type Access = "any" | "read" | "write" | "read and write";

/** Stands for all namespaces in a `Permission`. */
export const allNamespaces = Symbol("everywhere");

/** Stands for at least one namespace, whichever it is. */
export const anyNamespace = Symbol("somewhere");

/**
 * `coordinator` and `server` are roles in distributed transactions; every server is a coordinator
 * too. An `own server` has a certificate of this server's own CA, as its standby does.
 */
export type PeerRole = "coordinator" | "server" | "own server";

export type Permission =
  | {
      readonly access: Access;
      /** As requested, not validated; undefined: the default namespace. */
      readonly namespace: string | undefined | typeof allNamespaces | typeof anyNamespace;
    }
  | { readonly role: PeerRole };

/**
 * A certificate's identity, and its claims in the form `lockd://ns/<namespace>?perm=PERMISSION`.
 */
export interface CallerRights {
  readonly identity: string;
  readonly claims: readonly string[];
}

/** A client or peer, as a server knows it from its certificate. */
export interface Caller {
  /** The certificate's subject and serial, such as `CN=worker-1#2f1c9a`. */
  readonly identity: string;
  /** The node id in a server's certificate. */
  readonly nodeId?: string | undefined;
  /** The caller has only an invitation: it may enrol, and `require` refuses everything. */
  readonly isInvited?: true;
  /** @throws namespace_forbidden, invalid_namespace_claims, tc_forbidden, invalid_namespace */
  require(needed: readonly Permission[]): void;
  /** The caller's rights, as a server forwards them to the leader with a request. */
  rights?(): CallerRights;
  /** If this caller is a server: the client on whose behalf it forwards a request. */
  actingFor?(rights: CallerRights): Caller;
}

/** True if the caller has the permissions, or if there is no caller because TLS is off. */
export function isAllowed(caller: Caller | undefined, needed: readonly Permission[]): boolean {
  try {
    caller?.require(needed);
    return true;
  } catch {
    return false;
  }
}

/** Anything with an access rule. */
export interface AccessRule<Request> {
  /** Access to the request's namespace, or a function. An empty list allows everybody. */
  readonly access: Access | ((request: Request) => readonly Permission[]);
}

/** The permissions that a request needs. */
export function permissionsFor<Request>(
  { access }: AccessRule<Request>,
  request: Request,
): readonly Permission[] {
  if (typeof access === "function") return access(request);
  return [{ access, namespace: (request as { readonly namespace?: string }).namespace }];
}
