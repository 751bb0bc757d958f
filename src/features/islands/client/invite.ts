/** What the machine with `ca.pem` does: it creates the first island, and invites others. */
import { existsSync } from "node:fs";
import path from "node:path";
import { checkIslandName } from "../../../api/island-name.ts";
import { UsageError } from "../../../api/usage-error.ts";
import { replaceFile, syncDirectory, writing } from "../../../platform/files/replace-file.ts";
import { readCa, readClient, readServer } from "../../../security/bundle-file.ts";
import { isEnrolled, serialOf } from "../../../security/certificate.ts";
import { type Claims, claimsFrom, claimUris, wildcard } from "../../../security/claims.ts";
import { certificateBlock, issueCa, keyBlock } from "../../../security/issue.ts";
import { checkCaIsValid } from "../../../security/issue-bundle.ts";
import { saveBundle } from "../../../security/save-bundle.ts";
import { isDisplaced, type ListedServer, withServer } from "../ports/island-list.ts";
import { newKey, saveLeafBundle, saveServerBundles } from "../security/enrolled-bundles.ts";
import {
  deleteExpiredInvitations,
  invitationFolder,
  saveInvitation,
} from "../security/invitations.ts";
import { issueEnrolled, serverAddressOf } from "../security/issue-enrolled.ts";
import { type InvitationKind, newToken, parseToken, publicKeyText } from "../security/token.ts";

const hourMs = 3_600_000;
const caValidForMs = 10 * 8760 * hourMs;

const noIslands = '{"servers": []}';

/** A token ends up in chats and shell histories, so it must not last long. */
const validForMsMax = 30 * 24 * hourMs;

/**
 * Creates the CA and the bundles of the first island, and lists it in `islands.json`. Existing
 * files stay, so a second run completes a killed one. @throws UsageError, file_unwritable
 */
export async function createFirstIsland(options: {
  readonly directory: string;
  readonly name: string;
  readonly self: string;
  readonly nowMs: number;
}): Promise<void> {
  const { directory, nowMs } = options;
  const name = checkIslandName(options.name);
  const { endpoint, host } = serverAddressOf(options.self);
  const at = (file: string): string => path.join(directory, file);
  const { changeBundlesIn } = await import("../../../platform/files/file-lock.ts");
  await changeBundlesIn(directory, async () => {
    const hasList = existsSync(at("islands.json"));
    if (existsSync(at("server.pem"))) {
      if (!isEnrolled(readServer(at("server.pem")).leaf)) return;
      if (hasList) return await replaceLostTcClient(directory, name, nowMs);
      throw new UsageError(
        `${at("islands.json")} is missing, so this island could start a second cluster; copy it ` +
          `from another server of the cluster, or if there is none, write ${noIslands} into it`,
      );
    }
    // This comes first, so that a bundle without the list can only be from a backup.
    if (!hasList) await replaceFile(at("islands.json"), noIslands);
    if (!existsSync(at("ca.pem"))) {
      const ca = await issueCa({ commonName: "lockd-root", nowMs, validForMs: caValidForMs });
      await saveBundle(at("ca.pem"), [certificateBlock(ca.certificate), keyBlock(ca.key)]);
    }
    const ca = readCa(at("ca.pem"));
    const keys = [newKey(), newKey()];
    const holder = { role: "server", name, hosts: [host] } as const;
    const issued = await issueEnrolled(ca, holder, keys.map(publicKeyText), nowMs);
    const certificates = { ...issued, ca: String(ca.certificate), revoked: [] };
    await saveServerBundles(at("server.pem"), certificates, keys);
  });
  const files = [at("server.pem"), at("tc-client.pem")].filter(existsSync);
  const serials = files.map((file) => serialOf(readClient(file).leaf));
  const { IslandFile } = await import("../storage/island-file.ts");
  // An empty store would wait for this server at the address of an earlier run.
  const isOutdated = (one: ListedServer): boolean =>
    one.endpoint !== endpoint && serials.some((serial) => one.serials?.includes(serial));
  await new IslandFile(directory).change((list) => {
    const servers = list.servers.filter((one) => !isOutdated(one));
    return withServer({ ...list, servers }, { name, endpoint, serials });
  });
}

/** A backup need not include `tc-client.pem`. */
async function replaceLostTcClient(directory: string, name: string, nowMs: number): Promise<void> {
  const file = path.join(directory, "tc-client.pem");
  if (existsSync(file)) return;
  const ca = invitingCa(directory, nowMs);
  const key = newKey();
  const holder = { role: "tc", name, claims: claimsFrom([[wildcard, "rw"]]) } as const;
  const { certificate } = await issueEnrolled(ca, holder, [publicKeyText(key)], nowMs);
  await saveLeafBundle(file, { ca: String(ca.certificate), certificate }, key);
}

export interface InvitationOptions {
  /** Holds `ca.pem` and the bundle of the inviting server. */
  readonly directory: string;
  /** The URL of the inviting server. */
  readonly endpoint: string;
  readonly kind: InvitationKind;
  readonly name: string;
  /** A client's rights; default `default=rw`. */
  readonly claims?: Claims | undefined;
  /** Gives a client the permission to coordinate. */
  readonly isCoordinator?: boolean | undefined;
  /** Passed on to a new server. Must contain no secret. */
  readonly witness?: string | undefined;
  readonly nowMs: number;
  /** Default: an hour. */
  readonly validForMs?: number | undefined;
}

/** The token exists only in the result. @throws UsageError, invalid_bundle, file_unwritable */
export async function createInvitation(options: InvitationOptions) {
  const { directory, kind, name, witness, nowMs, validForMs = hourMs } = options;
  const { claims = claimsFrom([["default", "rw"]]), isCoordinator = false } = options;
  if (!(validForMs >= 1000 && validForMs <= validForMsMax)) {
    throw new UsageError("an invitation must be valid for between 1s and 30d");
  }
  const { endpoint } = serverAddressOf(options.endpoint);
  const ca = invitingCa(directory, nowMs);
  await checkName(options);
  const address = endpoint.slice("https://".length);
  const token = newToken({ address, kind, expiresAtMs: nowMs + validForMs }, ca.certificate);
  const { key, expiresAtMs } = parseToken(token);
  const invitation = { kind, name, claims: claimUris(claims), isCoordinator, endpoint, witness };
  const { changeBundlesIn } = await import("../../../platform/files/file-lock.ts");
  const { makeDirectory } = await import("../../../platform/files/make-directory.ts");
  await changeBundlesIn(directory, async () => {
    const folder = invitationFolder(directory);
    await writing(folder, async () => {
      deleteExpiredInvitations(directory, nowMs);
      if (await makeDirectory(folder, 0o700, "owner")) await syncDirectory(directory);
    });
    await saveInvitation(directory, publicKeyText(key), { ...invitation, expiresAtMs });
  });
  return { token, expiresAtMs };
}

function invitingCa(directory: string, nowMs: number) {
  const file = path.join(directory, "ca.pem");
  const server = path.join(directory, "server.pem");
  if (!existsSync(file)) {
    const advice =
      "invite on the machine that has it, or put its backup here; for a server of " +
      "serve --bootstrap DIR, set LOCKD_CONFIG_DIR=DIR";
    throw new UsageError(`an invitation needs the CA, and there is no ${file}; ${advice}`);
  }
  const ca = readCa(file);
  checkCaIsValid(ca, nowMs);
  if (existsSync(server) && !readServer(server).leaf.verify(ca.certificate.publicKey)) {
    throw new UsageError(`${file} is not the CA of ${server}; put that server's CA there`);
  }
  return ca;
}

async function checkName({ directory, kind, name }: InvitationOptions): Promise<void> {
  if (kind === "client") {
    if (/^\w[\w.@-]{0,63}$/.test(name)) return;
    throw new UsageError("a client's name must be 1 to 64 of A-Z a-z 0-9 _ and, not first, . @ -");
  }
  checkIslandName(name);
  const isInUse = (await namesInUse(directory)).includes(name);
  if (kind === "island" && isInUse) {
    const advice = `invite a --standby for it, or free the name with 'lockd tc leave ${name}'`;
    throw new UsageError(`there is an island ${name} already; ${advice}`);
  }
  if (kind === "standby" && !isInUse) {
    const { IslandFile } = await import("../storage/island-file.ts");
    if (isDisplaced(new IslandFile(directory).current, name)) return;
    throw new UsageError(`there is no island ${name} for a standby; see 'lockd tc list'`);
  }
}

/** The names of the islands in `islands.json`. @throws UsageError if that is damaged */
export async function namesInUse(directory: string): Promise<string[]> {
  const { IslandFile } = await import("../storage/island-file.ts");
  const { servers } = new IslandFile(directory).current;
  return [...new Set(servers.flatMap(({ name }) => name ?? []))].sort();
}
