/** `auth revoke`: changes the server bundles of this host, and then the store. */
import path from "node:path";
import { LockdConfigError } from "../../api/errors.ts";
import { UsageError } from "../../api/usage-error.ts";
import { plainText } from "../../platform/text.ts";
import { bundleExists } from "../../security/bundle-file.ts";
import { readDenylist } from "../../security/denylist.ts";
import { readRevokingBundle, revoke, serialsOf, shortSerialNotes } from "../../security/revoke.ts";
import { filesOfBundle, isSeparate } from "../../security/separate-files.ts";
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
  readonly repair?: boolean | undefined;
  readonly propagate: boolean;
}

async function sourceOf(flags: RevokeFlags, env: NodeJS.ProcessEnv) {
  const paths = await loadServerPaths(flags, env);
  const provided = flags["server-in"] ?? flags.bundle;
  const source = paths.bundle(provided);
  if (!isSeparate(source) && !bundleExists(source)) {
    const advice =
      "use the server's config directory or --config, or name its bundle with --server-in; for " +
      "separate files, pass its --tls-cert, --tls-key and --tls-ca, and --server URL";
    throw new LockdConfigError("invalid_bundle", `bundle ${source} not found: ${advice}`, {
      cause: { code: "ENOENT" },
    });
  }
  // Another bundle may belong to another cluster than the store of this host's settings.
  return { paths, source, isOwn: provided === undefined || source === paths.bundle() };
}

/** @throws UsageError, invalid_bundle, and the store's error once the bundles are changed */
export async function revokeCertificates(words: string[], flags: RevokeFlags, input: ConnectInput) {
  const { source, isOwn } = await sourceOf(flags, input.env);
  const directory = path.dirname(filesOfBundle(source)[0] ?? source);
  const repair = flags.repair || undefined;
  const { serials, named } =
    repair && words.length === 0 ? { serials: [], named: [] } : serialsOf(words, directory);
  const file =
    flags.out === undefined ? source : resolveConfigPath(flags.out, "a bundle", input.env);
  const target = { file, ifExists: flags.force || file === source ? "replace" : "fail" } as const;
  // Separate files have no denylist, so only the store can keep the revocation.
  const hasBundle = !isSeparate(file);
  const propagates = flags.propagate && !isSeparate(source);
  const { changeBundlesIn } = await import("../../storage/file-lock.ts");
  const done = hasBundle
    ? await revoke({ serials, source, target, propagates }, changeBundlesIn)
    : { updated: undefined, propagated: [], failures: [], denylist: serials };
  const changesStore = namesStore(input) || (isOwn && flags.propagate && file === source);
  const request = { serials: done.denylist, repair };
  // The whole denylist is sent, so that earlier revocations reach the other servers too.
  const [stored] = await Promise.allSettled([
    changesStore
      ? onServersStore(input, source, (lockd) => lockd.revocations.add(request))
      : undefined,
  ]);
  const store = stored.status === "fulfilled" ? stored.value : undefined;
  if (store === undefined && (!hasBundle || repair)) {
    if (stored.status === "rejected") throw stored.reason;
    const why = repair ? "there is no store to repair" : "separate files hold no revocations";
    throw new UsageError(`${why}; name the store with --server URL or --store URL`);
  }
  const text = asLines([
    ...named.map(({ name, serial }) => `${name} has the serial ${serial}`),
    ...(hasBundle ? [`bundle updated: ${done.updated}`] : []),
    ...(propagates ? [`denylist propagated to ${done.propagated.length} server bundle(s)`] : []),
    ...(store === undefined ? [] : reachedLines(store)),
  ]);
  await writeResult(
    flags,
    { ...done, serials, store: store?.location, server: store?.server, repaired: store?.repaired },
    text,
  );
  for (const reason of done.failures) note(`not changed: ${plainText(reason)}`);
  for (const line of shortSerialNotes(serials, directory)) {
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
