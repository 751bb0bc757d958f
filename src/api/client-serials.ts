/**
 * The enrolments of clients, and the serials of their certificates. Pure.
 *
 * A renewal's serial is that of the renewed certificate plus one. So any one serial tells a server
 * all the others of that enrolment, and a revocation covers renewals that nobody has reported yet.
 * Other serials have 61 random bits, and do not come that close to each other.
 */
import { createHash } from "node:crypto";
import { type EnrolledClient, isSerial } from "./revocations.ts";

/** Enough for 66 years. Each server relies on this number: more renewals would escape it. */
export const renewalsMax = 100;

/** The list is rewritten whole, so it keeps only this many enrolments: those that expire last. */
const clientsMax = 10_000;

export function serialAfter(serial: string, renewals: number): string {
  return (BigInt(`0x${serial}`) + BigInt(renewals)).toString(16);
}

/** Every serial that a certificate of the same enrolment can have. */
export function relatedSerials(serial: string): string[] {
  return Array.from({ length: 2 * renewalsMax + 1 }, (_, at) =>
    serialAfter(serial, at - renewalsMax),
  );
}

/** The serials that are known to have been issued, oldest first. */
export function issuedSerials({ serial, renewals }: EnrolledClient): string[] {
  return Array.from({ length: renewals + 1 }, (_, at) => serialAfter(serial, at));
}

export function isRevokedClient(client: EnrolledClient, revoked: ReadonlySet<string>): boolean {
  return issuedSerials(client).some((serial) => revoked.has(serial));
}

/** Adds the other known serials of revoked enrolments, so that a list names all that it refuses. */
export function withRenewals(serials: readonly string[], clients: readonly EnrolledClient[]) {
  const revoked = new Set(serials);
  const more = clients.filter((client) => isRevokedClient(client, revoked)).flatMap(issuedSerials);
  return [...new Set([...serials, ...more])].sort();
}

/** True if another enrolment of that name is not known to be older. */
export function isSuperseded(client: EnrolledClient, all: readonly EnrolledClient[]): boolean {
  return all.some(
    ({ name, serial, sequence }) =>
      name === client.name && serial !== client.serial && sequence >= client.sequence,
  );
}

/** The union of the lists, sorted by serial. The order of merging does not change the result. */
export function mergeClients(...lists: readonly (readonly EnrolledClient[])[]): EnrolledClient[] {
  const merged = new Map<string, EnrolledClient>();
  for (const client of lists.flat()) {
    const known = merged.get(client.serial) ?? client;
    const greater = <Field extends keyof EnrolledClient>(field: Field): EnrolledClient[Field] => {
      const one = known[field];
      const other = client[field];
      return one === undefined || (other !== undefined && other > one) ? other : one;
    };
    merged.set(client.serial, {
      serial: client.serial,
      name: greater("name"),
      sequence: greater("sequence"),
      renewals: greater("renewals"),
      rights: greater("rights"),
      coordinator: greater("coordinator"),
      expiresAtUnix: greater("expiresAtUnix"),
    });
  }
  const bySerial = (a: EnrolledClient, b: EnrolledClient) => (a.serial < b.serial ? -1 : 1);
  return [...merged.values()]
    .sort((a, b) => (b.expiresAtUnix ?? 0) - (a.expiresAtUnix ?? 0) || bySerial(a, b))
    .slice(0, clientsMax)
    .sort(bySerial);
}

/** Equal for two servers that know the same. `serials` is sorted, and `clients` merged. */
export function digestOf(serials: readonly string[], clients: readonly EnrolledClient[]): string {
  return createHash("sha256")
    .update(JSON.stringify([serials, clients]))
    .digest("hex");
}

/** For what comes from a peer, a file or a backup. */
export function isEnrolledClient(value: unknown): value is EnrolledClient {
  const { serial, name, sequence, renewals, rights, expiresAtUnix } = Object(value);
  const isUpTo = (max: number, count: number) =>
    Number.isInteger(count) && count >= 0 && count <= max;
  return (
    isSerial(serial) &&
    [name, rights ?? ""].every((text) => typeof text === "string") &&
    isUpTo(Number.MAX_SAFE_INTEGER, sequence) &&
    isUpTo(renewalsMax, renewals) &&
    isUpTo(2 ** 40, expiresAtUnix ?? 0)
  );
}
