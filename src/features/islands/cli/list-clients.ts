/** `auth clients`, and the note of `tc invite` on a name that has certificates already. */

import { isRevokedClient, isSuperseded, issuedSerials } from "../../../api/client-serials.ts";
import { type SourceFlags, sourceOf } from "../../../cli/auth/store-revocations.ts";
import type { ConnectInput } from "../../../cli/connection/mode.ts";
import { note, writeResult } from "../../../cli/output/output.ts";
import { columns } from "../../../cli/output/plain-text.ts";
import { isoTime } from "../../../platform/text.ts";
import { clientBundlesNamed } from "../../../security/revoke.ts";
import { type KnownClients, knownClients } from "./known-clients.ts";

/** An invitation is not held up by a store that is out of reach. */
const inviteWaitMsMax = 3_000;

function rowsOf({ clients, revoked }: KnownClients) {
  return clients
    .toSorted((a, b) => a.name.localeCompare(b.name, "en") || a.sequence - b.sequence)
    .map((client) => {
      const { name, rights, coordinator, expiresAtUnix } = client;
      const serials = issuedSerials(client);
      const states = [
        isRevokedClient(client, revoked) && "revoked",
        (expiresAtUnix ?? Infinity) * 1000 < Date.now() && "expired",
        isSuperseded(client, clients) && "superseded",
      ] as const;
      const state = states.find((one) => one !== false) ?? "valid";
      return { name, state, rights, coordinator, expires_at_unix: expiresAtUnix, serials };
    });
}

/** @throws invalid_bundle, errors of the store */
export async function listClients(flags: SourceFlags, input: ConnectInput): Promise<void> {
  const known = await knownClients(input, await sourceOf(flags, input.env));
  if (known.failure !== undefined) throw known.failure;
  const rows = rowsOf(known);
  const lines = rows.map(({ name, state, rights, coordinator, expires_at_unix, serials }) => [
    name,
    state,
    (rights ?? "unknown") + (coordinator ? " coordinator" : ""),
    expires_at_unix === undefined ? "unknown" : isoTime(expires_at_unix),
    serials.at(-1) ?? "",
  ]);
  const table = columns([["NAME", "STATE", "RIGHTS", "EXPIRES", "SERIAL"], ...lines]);
  await writeResult(flags, rows, rows.length > 0 ? table : "No client has enrolled.\n");
  if (!known.hasStore) note("note: no store was read; name one with --store or --server");
}

/** The command that revokes what a name has now, but not its next enrolment. Never rejects. */
export async function earlierCertificates(name: string, { flags, env }: ConnectInput) {
  // Here `--server` names servers for the newcomer, not the store to ask.
  const input = { flags: { config: flags.config }, typed: new Set<string>(), env };
  const host = await sourceOf(input.flags, env).catch(() => undefined);
  if (host === undefined) return undefined;
  const known = await knownClients(input, host, { timeoutMs: inviteWaitMsMax });
  const enrolled = rowsOf(known)
    .filter((row) => row.name === name && ["valid", "superseded"].includes(row.state))
    .flatMap(({ serials }) => serials.slice(-1));
  const beside = clientBundlesNamed(name, host.directory).filter((one) => !known.revoked.has(one));
  const serials = [...new Set([...enrolled, ...beside])];
  return serials.length === 0 ? undefined : `lockd auth revoke ${serials.join(" ")}`;
}
