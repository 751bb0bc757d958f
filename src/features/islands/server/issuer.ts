/**
 * The server's side of `POST /v1/tc/enroll`. Name and rights come from the invitation, or from the
 * certificate that is renewed; a request contributes only public keys and an address. Certificates
 * leave the server only after the invitation is bound to their keys and their serials are listed,
 * both durably, so that a token works once and a revocation of the island covers them.
 */
import type { X509Certificate } from "node:crypto";
import { existsSync } from "node:fs";
import path from "node:path";
import type { Enrolment, EnrolRequest, IssuedCertificates } from "../../../api/enrolment.ts";
import { failure, LockdApiError } from "../../../api/errors.ts";
import { reasonOf } from "../../../api/usage-error.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Telemetry } from "../../../ports/telemetry.ts";
import type { CaBundle } from "../../../security/bundle.ts";
import { readCa } from "../../../security/bundle-file.ts";
import {
  altNamesOf,
  commonNameOf,
  isEnrolled,
  kindOf,
  nodeIdIn,
  serialOf,
} from "../../../security/certificate.ts";
import { claimsText, readClaims } from "../../../security/claims.ts";
import { isRevoked } from "../../../security/revoked-certificates.ts";
import type { ServerCertificates } from "../../../server/node/certificates.ts";
import {
  formerIslandAt,
  type IslandList,
  type IslandListStore,
  isDisplaced,
  withServer,
} from "../ports/island-list.ts";
import { readEnrolled, recordEnrolled } from "../security/enrolled-clients.ts";
import {
  type Binding,
  type Invitation,
  invitationKeyOf,
  readInvitation,
  saveInvitation,
} from "../security/invitations.ts";
import {
  type Holder,
  issueEnrolled,
  serialsOfIssued,
  serverAddressOf,
} from "../security/issue-enrolled.ts";
import { newEnrolment, nextRenewal } from "./client-enrolments.ts";
import type { ClusterRevocations } from "./cluster-revocations.ts";

const sys = "server.enrolment";

export interface IssuerDependencies {
  /** Holds the server's bundle, and perhaps `ca.pem` and invitations. */
  readonly directory: string;
  readonly certificates: ServerCertificates;
  /** Undefined for a server without an island name, which can enrol only clients. */
  readonly island:
    | { readonly name: string; readonly self: string; readonly list: IslandListStore }
    | undefined;
  readonly revocations: ClusterRevocations;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
}

const used = (name: string) =>
  failure("invitation_used", `the invitation for ${name} has been used`);
const refused = (detail: string) => failure("enrolment_refused", detail);

/** `leaf` is the certificate whose key the caller has proved. */
export async function issueFor(
  request: EnrolRequest,
  leaf: X509Certificate,
  deps: IssuerDependencies,
): Promise<Enrolment> {
  const key = invitationKeyOf(leaf);
  try {
    if (key !== undefined) return await redeem(request, key, deps);
    if (isEnrolled(leaf)) return await renew(request, leaf, deps);
    throw refused("the certificate is neither an invitation nor from 'tc init' or 'tc join'");
  } catch (error) {
    if (error instanceof LockdApiError && error.status > 0) throw error;
    deps.telemetry.error(sys, "enrolment.failed", { error: reasonOf(error) });
    throw refused(`the server failed to issue certificates: ${reasonOf(error)}`);
  }
}

async function redeem(request: EnrolRequest, key: string, deps: IssuerDependencies) {
  const { directory, revocations, clock, telemetry } = deps;
  const current = (keys?: readonly string[]): Invitation => {
    const found = readInvitation(directory, key, clock.wallMs());
    if (!found) throw failure("invitation_invalid", "the invitation has expired, or was withdrawn");
    const { binding, name } = found;
    if (keys === undefined || binding === undefined) return found;
    const { denied } = deps.certificates.material;
    const isDenied = binding.serials.some((serial) => denied.has(serial));
    if (!isDenied && String(binding.keys) === String(keys)) return found;
    throw used(name);
  };
  const { kind, name, claims, isCoordinator, endpoint, witness } = current();
  if ((request.expectedName ?? name) !== name) {
    const other = "the directory that it was used in belongs to another island";
    throw failure("invitation_invalid", `the invitation is for ${name}, but ${other}`);
  }
  const keys = keysIn(request, kind !== "client");
  if (keys.includes(key)) throw failure("invalid_body", "the token's key cannot be certified");
  const address = kind === "client" ? undefined : addressIn(request);
  const holder: Holder = address
    ? { role: "server", name, hosts: [address.host] }
    : { role: isCoordinator ? "tc" : "sdk", name, claims: readClaims(claims) };
  const self = address?.endpoint;
  const ca = caOf(deps);
  const { withFileLock } = await import("../../../platform/files/file-lock.ts");
  const listing = (serials: readonly string[]) => (list: IslandList) =>
    self === undefined ? list : withNewcomer(list, { name, endpoint: self, serials }, kind, deps);
  const binding = await withFileLock(directory, async (): Promise<Binding> => {
    const invitation = current(keys);
    const { binding: before } = invitation;
    if (before !== undefined && before.self === self) return before;
    // A name or an address that is in use must not cost the token.
    if (self !== undefined) listing(before?.serials ?? [])(islandOf(deps).list.current);
    const issued = await issueEnrolled(ca, holder, keys, clock.wallMs());
    const serials = [...(before?.serials ?? []), ...serialsOfIssued(issued)];
    const after = { ...issued, keys, self, serials };
    if (kind === "client") {
      const known = [...revocations.clients, ...readEnrolled(directory)];
      await recordEnrolled(directory, newEnrolment(issued.certificate, known, clock.wallMs()));
    }
    await saveInvitation(directory, key, { ...invitation, binding: after });
    return after;
  });
  if (self !== undefined) await islandOf(deps).list.change(listing(binding.serials));
  // The other islands must know the name, in case this one is down when it is revoked.
  else await revocations.catchUp();
  const serials = serialsOfIssued(binding).join(",");
  telemetry.info(sys, "enrolment.issued", { kind, name, endpoint: self, serials });
  const inviterEndpoint = deps.island?.self ?? endpoint;
  const formerIsland =
    self && formerIslandAt(islandOf(deps).list.current, { name, endpoint: self });
  const forServer = { witness: self && witness, formerIsland };
  return { ...response(ca, holder, binding, deps), inviterEndpoint, ...forServer };
}

/** Adds a new server, or moves it if an earlier request named another address. */
export function withNewcomer(
  list: IslandList,
  server: { readonly name: string; readonly endpoint: string; readonly serials: readonly string[] },
  kind: Invitation["kind"],
  deps: IssuerDependencies,
): IslandList {
  const { name, endpoint, serials } = server;
  const own = islandOf(deps);
  const listed = list.servers.find((one) => one.serials?.some((it) => serials.includes(it)));
  // Public keys are no secret, so whoever else has the token must not move a running server.
  const isFixed = listed?.backendHash !== undefined && listed.endpoint !== endpoint;
  if (isFixed || serials.some((one) => list.revoked.includes(one))) throw used(name);
  const others = list.servers.filter((one) => one !== listed);
  const isNameInUse =
    own.name === name ||
    others.some((one) => one.name === name) ||
    (kind === "standby" && isDisplaced(list, name));
  if (listed === undefined && isNameInUse !== (kind === "standby")) {
    const problem = isNameInUse ? `there is an island ${name} already` : `${name} has left`;
    throw failure("invitation_invalid", `the invitation is outdated: ${problem}`);
  }
  const there = others.find((one) => one.endpoint === endpoint);
  // A standby's invitation may also replace a lost server of its island.
  if (endpoint === own.self || (there !== undefined && there.name !== name)) {
    const user = (endpoint === own.self ? own.name : there?.name) ?? "another island";
    throw refused(`${endpoint} is the address of ${user}; pass another --self`);
  }
  const rest = listed?.endpoint === endpoint ? list : { ...list, servers: others };
  // The server may have renewed its certificates since, and a revocation must cover those too.
  const newcomer = { name, endpoint, serials: [...(listed?.serials ?? []), ...serials] };
  return [{ name: own.name, endpoint: own.self }, newcomer].reduce(withServer, rest);
}

async function renew(request: EnrolRequest, leaf: X509Certificate, deps: IssuerDependencies) {
  const { dns, ips, uris } = altNamesOf(leaf);
  const name = commonNameOf(leaf);
  const serial = serialOf(leaf);
  const nodeId = nodeIdIn(uris);
  if (nodeId === undefined) return await renewClient(request, leaf, deps);
  const keys = keysIn(request, true);
  const { endpoint } = addressIn(request);
  const ca = caOf(deps);
  const island = islandOf(deps);
  const nowMs = deps.clock.wallMs();
  // TLS admits no expired certificate. The server with the CA may renew its own even then.
  if (!leaf.verify(ca.certificate.publicKey)) throw refused("the certificate is from another CA");
  const holder = { role: "server", name, nodeId, hosts: [...dns, ...ips] } as const;
  const issued = await issueEnrolled(ca, holder, keys, nowMs);
  const serials = [serial, ...serialsOfIssued(issued)];
  await island.list.change((list) => {
    // This is checked under the lock, because a revocation may have arrived since the handshake.
    if (list.revoked.includes(serial) || deps.certificates.material.denied.has(serial)) {
      throw refused("the certificate is revoked");
    }
    // An island to which `ca.pem` was moved may not know the serial.
    const listed =
      list.servers.find((one) => one.serials?.includes(serial)) ??
      list.servers.find((one) => one.endpoint === endpoint && one.name === name) ??
      (endpoint === island.self && name === island.name ? { name, endpoint } : undefined);
    if (listed === undefined) throw refused(`${name} at ${endpoint} is not in this cluster`);
    return withServer(list, { ...listed, serials });
  });
  deps.telemetry.info(sys, "enrolment.renewed", { name, endpoint, serials: serials.join(",") });
  return { ...response(ca, holder, issued, deps), inviterEndpoint: island.self };
}

/** A revocation that arrives meanwhile covers the new certificate too; see `client-serials.ts`. */
async function renewClient(request: EnrolRequest, leaf: X509Certificate, deps: IssuerDependencies) {
  const { directory, certificates, revocations, island, clock, telemetry } = deps;
  const ca = caOf(deps);
  if (!leaf.verify(ca.certificate.publicKey)) throw refused("the certificate is from another CA");
  await revocations.withOwnStore();
  const { denied, suspension } = certificates.material;
  const nowMs = clock.wallMs();
  if (suspension !== undefined) throw refused(suspension);
  if (isRevoked(leaf, denied)) throw refused("the certificate is revoked");
  if (nowMs >= leaf.validToDate.getTime()) throw refused("the certificate has expired");
  const { serial, entryOf } = nextRenewal(leaf, revocations.clients, readEnrolled(directory));
  const name = commonNameOf(leaf);
  const claims = readClaims(altNamesOf(leaf).uris);
  const holder: Holder = {
    role: kindOf(leaf) === "tc-client" ? "tc" : "sdk",
    name,
    claims,
    serial,
  };
  const issued = await issueEnrolled(ca, holder, keysIn(request, false), nowMs);
  const entry = entryOf(issued.certificate);
  if (entry !== undefined) {
    await recordEnrolled(directory, entry);
    await revocations.withOwnStore();
    void revocations.catchUp();
  }
  telemetry.info(sys, "enrolment.renewed", { name, serials: serial });
  return { ...response(ca, holder, issued, deps), inviterEndpoint: island?.self ?? "" };
}

function response(ca: CaBundle, to: Holder, issued: IssuedCertificates, deps: IssuerDependencies) {
  const { island, certificates } = deps;
  return {
    name: to.name,
    rights: to.role === "server" ? "ALL=rw" : claimsText(to.claims),
    ca: String(ca.certificate),
    certificate: issued.certificate,
    tcCertificate: issued.tcCertificate,
    inviterName: island?.name,
    servers: island?.list.current.servers ?? [],
    revoked: to.role === "server" ? [...certificates.material.denied] : [],
  };
}

function keysIn({ publicKey = "", tcPublicKey }: EnrolRequest, isServer: boolean): string[] {
  const keys = tcPublicKey === undefined ? [publicKey] : [publicKey, tcPublicKey];
  const isWellFormed = keys.every((key) => /^[0-9a-f]{64}$/.test(key));
  if (isWellFormed && keys.length === (isServer ? 2 : 1) && publicKey !== tcPublicKey) {
    return keys;
  }
  const wanted = isServer ? "public_key and a different tc_public_key" : "only public_key";
  throw failure("invalid_body", `send ${wanted}: an Ed25519 key in 64 lower-case hex digits`);
}

function addressIn({ self = "" }: EnrolRequest) {
  try {
    return serverAddressOf(self);
  } catch (error) {
    throw failure("invalid_body", reasonOf(error));
  }
}

function caOf({ directory }: IssuerDependencies): CaBundle {
  const file = path.join(directory, "ca.pem");
  if (!existsSync(file)) throw refused("the server has no ca.pem beside its bundle");
  return readCa(file);
}

function islandOf({ island }: IssuerDependencies) {
  if (island !== undefined) return island;
  throw refused("the inviting server has no island name; restart it with --island-name and --self");
}
