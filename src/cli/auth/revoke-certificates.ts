/** `auth revoke`: changes the server bundles of this host, and then the store. */
import path from "node:path";
import { plainText } from "../../platform/text.ts";
import { readDenylist } from "../../security/denylist.ts";
import { readRevokingBundle, revoke, serialsOf, shortSerialNotes } from "../../security/revoke.ts";
import type { ConnectInput } from "../connection/mode.ts";
import { type FormatFlags, note, writeResult } from "../output/output.ts";
import { asLines, columns } from "../output/plain-text.ts";
import { loadServerPaths, resolveConfigPath } from "./bundle-paths.ts";
import {
  namesStore,
  notInStoreNote,
  onServersStore,
  reachedLines,
  storeFailureNote,
} from "./store-revocations.ts";

interface RevokeFlags extends FormatFlags {
  readonly config?: string | undefined;
  readonly bundle?: string | undefined;
  readonly "server-in"?: string | undefined;
  readonly out?: string | undefined;
  readonly force?: boolean | undefined;
  readonly propagate: boolean;
}

async function sourceOf(flags: RevokeFlags, env: NodeJS.ProcessEnv) {
  const paths = await loadServerPaths(flags, env);
  const provided = flags["server-in"] ?? flags.bundle;
  const source = paths.bundle(provided);
  // Another bundle may belong to another cluster than the store of this host's settings.
  return { paths, source, isOwn: provided === undefined || source === paths.bundle() };
}

/** @throws UsageError, invalid_bundle, and the store's error once the bundles are changed */
export async function revokeCertificates(words: string[], flags: RevokeFlags, input: ConnectInput) {
  const { source, isOwn } = await sourceOf(flags, input.env);
  const { serials, named } = serialsOf(words, path.dirname(source));
  const file =
    flags.out === undefined ? source : resolveConfigPath(flags.out, "a bundle", input.env);
  const target = { file, ifExists: flags.force || file === source ? "replace" : "fail" } as const;
  const propagates = flags.propagate;
  const { changeBundlesIn } = await import("../../storage/file-lock.ts");
  const done = await revoke({ serials, source, target, propagates }, changeBundlesIn);
  const changesStore = namesStore(input) || (isOwn && propagates && file === source);
  // The whole denylist is sent, so that earlier revocations reach the other servers too.
  const [stored] = await Promise.allSettled([
    changesStore
      ? onServersStore(input, source, (lockd) => lockd.revocations.add({ serials: done.denylist }))
      : undefined,
  ]);
  const store = stored.status === "fulfilled" ? stored.value : undefined;
  const text = asLines([
    ...named.map(({ name, serial }) => `${name} has the serial ${serial}`),
    `bundle updated: ${done.updated}`,
    ...(propagates ? [`denylist propagated to ${done.propagated.length} server bundle(s)`] : []),
    ...(store === undefined ? [] : reachedLines(store)),
  ]);
  await writeResult(
    flags,
    { ...done, serials, store: store?.location, server: store?.server },
    text,
  );
  for (const reason of done.failures) note(`not changed: ${plainText(reason)}`);
  for (const line of shortSerialNotes(serials, path.dirname(source))) {
    note(`note: ${plainText(line)}`);
  }
  if (done.failures.length > 0) process.exitCode = 1;
  if (stored.status === "fulfilled") {
    if (store === undefined) note(notInStoreNote);
    return;
  }
  if (!input.typed.has("json")) note(storeFailureNote(stored.reason));
  throw stored.reason;
}

/** Prints each revoked serial with the places that list it. */
export async function listRevoked(flags: RevokeFlags, input: ConnectInput): Promise<void> {
  const { paths, source, isOwn } = await sourceOf(flags, input.env);
  const lists = new Map([[source, readRevokingBundle(source).denylist]]);
  const file = isOwn ? paths.denylist() : undefined;
  if (file !== undefined) lists.set(file, readDenylist(file).serials);
  const store =
    isOwn || namesStore(input)
      ? await onServersStore(input, source, (lockd) => lockd.revocations.list({}))
      : undefined;
  if (store !== undefined) lists.set(store.location, store.serials);
  const places = new Map<string, string[]>();
  for (const [place, serials] of lists) {
    for (const serial of serials) places.set(serial, [...(places.get(serial) ?? []), place]);
  }
  const revoked = [...places.keys()].sort().map((serial) => ({ serial, in: places.get(serial) }));
  const rows = revoked.map((one) => [one.serial, one.in?.join(", ") ?? ""]);
  await writeResult(flags, revoked, rows.length > 0 ? columns(rows) : "Nothing is revoked.\n");
  if (store === undefined) note("note: no store was read; name one with --store or --server");
}
