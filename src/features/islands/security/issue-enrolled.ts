/** Issues the certificates of `tc init`, of enrolment and of renewal, for given public keys. */
import { X509Certificate } from "node:crypto";
import { isIPv6 } from "node:net";
import { v7 as uuidV7 } from "uuid";
import { normalEndpoint } from "../../../api/endpoints.ts";
import type { IssuedCertificates } from "../../../api/enrolment.ts";
import { UsageError } from "../../../api/usage-error.ts";
import type { CaBundle } from "../../../security/bundle.ts";
import { enrolledUri, type Role, serialOf } from "../../../security/certificate.ts";
import { type Claims, claimsFrom, wildcard } from "../../../security/claims.ts";
import { certify, urisFor } from "../../../security/issue.ts";
import { checkCaIsValid } from "../../../security/issue-bundle.ts";
import { publicKeyIn } from "./token.ts";

const validForMs = 8760 * 3_600_000;

export type Holder =
  | {
      readonly role: "sdk" | "tc";
      readonly name: string;
      readonly claims: Claims;
      /** Of a renewal; default: a random one. */
      readonly serial?: string;
    }
  | {
      readonly role: "server";
      readonly name: string;
      readonly hosts: readonly string[];
      /** Default: a new one. */
      readonly nodeId?: string | undefined;
    };

/** A client has one key; a server has a second, for its TC client certificate. */
export async function issueEnrolled(
  ca: CaBundle,
  holder: Holder,
  [key = "", tcKey = ""]: readonly string[],
  nowMs: number,
): Promise<IssuedCertificates> {
  checkCaIsValid(ca, nowMs);
  const { name } = holder;
  const claims = holder.role === "server" ? claimsFrom([[wildcard, "rw"]]) : holder.claims;
  const serial = holder.role === "server" ? undefined : holder.serial;
  const issue = async (role: Role, id: string, text: string, hosts: readonly string[] = []) => {
    const uris = [...urisFor(role, id, claims), enrolledUri];
    const usages = [...(role === "server" ? ["serverAuth" as const] : []), "clientAuth" as const];
    const options = { commonName: name, nowMs, validForMs, uris, usages, hosts, serial };
    return String(await certify(ca, options, publicKeyIn(text)));
  };
  if (holder.role !== "server") return { certificate: await issue(holder.role, name, key) };
  return {
    certificate: await issue("server", holder.nodeId ?? uuidV7(), key, holder.hosts),
    tcCertificate: await issue("tc", name, tcKey),
  };
}

/**
 * Validates the URL of a server. Its host goes into a certificate, and its endpoint into the lists
 * of other servers. @throws UsageError, which does not repeat the URL
 */
export function serverAddressOf(url: string): { readonly endpoint: string; readonly host: string } {
  const [, named = "", port = "9341"] =
    /^https:\/\/([^/]+?)(?::(\d+))?$/.exec(normalEndpoint(url) ?? "") ?? [];
  const host = named.replace(/^\[(.*)\]$/, "$1");
  const isName = host.length <= 253 && /^[\w-]{1,63}(\.[\w-]{1,63})*$/.test(host);
  if ((isName || isIPv6(host)) && !["0.0.0.0", "::"].includes(host) && port !== "0") {
    return { endpoint: `https://${named}:${port}`, host };
  }
  throw new UsageError("self must be https://HOST:PORT, with a host that other machines can reach");
}

export function serialsOfIssued({ certificate, tcCertificate }: IssuedCertificates): string[] {
  const pems = tcCertificate === undefined ? [certificate] : [certificate, tcCertificate];
  return pems.map((pem) => serialOf(new X509Certificate(pem)));
}
