/** The issuer's rules for the list of clients: who renews, and what is recorded. */
import { X509Certificate } from "node:crypto";
import {
  isSuperseded,
  relatedSerials,
  renewalsMax,
  serialAfter,
} from "../../../api/client-serials.ts";
import { failure } from "../../../api/errors.ts";
import type { EnrolledClient } from "../../../api/revocations.ts";
import { altNamesOf, commonNameOf, kindOf, serialOf } from "../../../security/certificate.ts";
import { claimsText, readClaims } from "../../../security/claims.ts";

/** A sequence below this is no time, but counts the lines that 0.3.0 wrote into one file. */
const timeMsMin = 1e12;

function termsOf(certificate: string) {
  const leaf = new X509Certificate(certificate);
  return {
    name: commonNameOf(leaf),
    rights: claimsText(readClaims(altNamesOf(leaf).uris)),
    coordinator: kindOf(leaf) === "tc-client",
    expiresAtUnix: leaf.validToDate.getTime() / 1000,
  };
}

/** The entry of a first certificate. It is the newest of its name even if the clock went back. */
export function newEnrolment(
  certificate: string,
  known: readonly EnrolledClient[],
  nowMs: number,
): EnrolledClient {
  const terms = termsOf(certificate);
  const earlier = known.filter(({ name }) => name === terms.name);
  const sequence = Math.max(Math.floor(nowMs), ...earlier.map((one) => one.sequence + 1));
  return { serial: serialOf(new X509Certificate(certificate)), sequence, renewals: 0, ...terms };
}

/**
 * The serial of the certificate that follows `leaf`, and the function that gives its entry.
 * @param issuedHere the entries in this issuer's own file
 * @throws enrolment_refused
 */
export function nextRenewal(
  leaf: X509Certificate,
  known: readonly EnrolledClient[],
  issuedHere: readonly EnrolledClient[],
) {
  const refused = (why: string) =>
    failure("enrolment_refused", `${why}; it needs a new token and 'lockd connect'`);
  const earlier = relatedSerials(serialOf(leaf))
    .slice(1, renewalsMax + 1)
    .reverse();
  const client = known.find(({ serial }) => earlier.includes(serial));
  if (client === undefined) throw refused("the certificate is not in the list of enrolled clients");
  const { name, sequence } = client;
  const isOrdered =
    sequence >= timeMsMin ||
    known.every(
      (one) =>
        one.name !== name || one === client || issuedHere.some((it) => it.serial === one.serial),
    );
  if (isSuperseded(client, known) || !isOrdered) {
    throw refused(`${name} has enrolled more than once, and only its newest enrolment renews`);
  }
  const renewals = earlier.indexOf(client.serial) + 1;
  return {
    serial: serialAfter(client.serial, renewals),
    /** Undefined if the list has that renewal already, as when a copy of the bundle asks. */
    entryOf: (certificate: string): EnrolledClient | undefined =>
      renewals > client.renewals ? { ...client, ...termsOf(certificate), renewals } : undefined,
  };
}
