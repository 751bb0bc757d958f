/** Revokes certificates by adding their serials to the denylists of server bundles. */

import { createPrivateKey } from "node:crypto";
import { statSync } from "node:fs";
import path from "node:path";
import { issuedSerials } from "../api/client-serials.ts";
import { orUndefined } from "../api/or-undefined.ts";
import { type EnrolledClient, isSerial } from "../api/revocations.ts";
import { reasonOf, UsageError } from "../api/usage-error.ts";
import { denylistBlocks, denylistLabel, mainCertificate, type ServerBundle } from "./bundle.ts";
import { bundleFilesIn, bundlesIn, readBlocks, readCa, readServer } from "./bundle-file.ts";
import { commonNameOf, isEnrolled, kindOf, mayBeUsedFor, serialOf } from "./certificate.ts";
import { ownSerialDigits, pastedSerial } from "./denylist.ts";
import { formatPem, type PemBlock } from "./pem.ts";
import { caSerialDigitsMin, ownIssuers } from "./revoked-certificates.ts";
import { type BundleTarget, fileFor, saveBundle } from "./save-bundle.ts";
import { isStorageBlock } from "./storage-keys.ts";

export interface Revocation {
  readonly serials: readonly string[];
  /** The server bundle whose denylist grows. */
  readonly source: string;
  readonly target: BundleTarget;
  /** Also changes every `server*.pem` beside `source`. */
  readonly propagates: boolean;
}

/** Runs `change` while no other process changes the bundles of the directory. */
type DirectoryLock = <T>(directory: string, change: () => Promise<T>) => Promise<T>;

interface ListedIsland {
  readonly name?: string | undefined;
  readonly serials?: readonly string[] | undefined;
  readonly presented?: readonly string[] | undefined;
}

interface KnownNames {
  /** Of the server bundle. */
  readonly directory: string;
  readonly clients: readonly EnrolledClient[];
  readonly servers: readonly ListedIsland[];
  /** Why `clients` may be incomplete; thrown for a name that is not found. */
  readonly failure: unknown;
}

/**
 * Parses the serials and client names of a command line, skipping a leading `client`. A name stands
 * for the clients whose bundles are in `directory`, and for all its enrolments.
 * @throws UsageError
 */
export function serialsOf(words: readonly string[], known: KnownNames) {
  const { directory, clients, servers, failure } = known;
  const provided = words.slice(words[0] === "client" ? 1 : 0);
  const where = "lockd auth inspect client shows serials";
  if (provided.length === 0) throw new UsageError(`SERIAL is missing; ${where}`);
  const named = provided.flatMap((name) => {
    const enrolled = clients.filter((one) => one.name === name).flatMap(issuedSerials);
    const serials = new Set([...clientBundlesNamed(name, directory), ...enrolled]);
    return [...serials].map((serial) => ({ name, serial }));
  });
  const pasted = provided
    .filter((word) => !named.some(({ name }) => name === word))
    .map((word) => {
      if (servers.some(({ name }) => name === word)) {
        throw new UsageError(`${word} is an island, not a client; ${leaveAdvice(word)}`);
      }
      const serial = pastedSerial(word);
      if (isSerial(serial)) return serial;
      if (failure !== undefined) throw failure;
      throw new UsageError(
        `"${word}" is no serial in hex, and no client of that name has a bundle in ${directory} ` +
          "or is listed by `lockd auth clients`. Its serial follows # in the owner of its leases " +
          "and in client_identity in the server's log; `lockd auth inspect --in FILE` shows it too",
      );
    });
  return { serials: [...pasted, ...named.map(({ serial }) => serial)], named };
}

const leaveAdvice = (name = "NAME") =>
  `to remove it and revoke its certificates, run lockd tc leave ${name}`;

/** The serials of a name's bundles. The TC client bundle of an enrolled island is no client's. */
export function clientBundlesNamed(name: string, directory: string): string[] {
  return certificatesBeside(directory)
    .filter((one) => one.name === name && one.kind.endsWith("client"))
    .filter(({ file, isEnrolled }) => !isEnrolled || path.basename(file) !== "tc-client.pem")
    .map(({ serial }) => serial);
}

/** Refuses the serials of islands, and those of the server's own CAs. @throws UsageError */
export function refuseOwn(
  serials: readonly string[],
  bundle: ServerBundle,
  servers: readonly ListedIsland[],
): void {
  const ownCas = ownIssuers(bundle).map(serialOf);
  for (const serial of serials) {
    if (ownCas.includes(serial) && serial.length >= caSerialDigitsMin) {
      const advice = "issue all certificates from another CA, and take this one out of the bundles";
      throw new UsageError(`${serial} is this server's own CA, which cannot be revoked; ${advice}`);
    }
    // Servers that were set up by hand may present a common bundle, which is no island's own.
    const island = servers.find(
      (one) =>
        one.serials?.includes(serial) ||
        (isEnrolled(bundle.leaf) && one.presented?.includes(serial)),
    );
    if (island === undefined) continue;
    const advice = `${leaveAdvice(island.name)}; to revoke only this one for good, add --force`;
    throw new UsageError(`${serial} was issued to an island of this cluster; ${advice}`);
  }
}

function certificatesBeside(directory: string) {
  // A pipe or a device with such a name would block the read.
  const files = (orUndefined(() => bundleFilesIn(directory, "")) ?? []).filter((file) =>
    orUndefined(() => statSync(file).isFile()),
  );
  return files.flatMap((file) => {
    const main = orUndefined(() => mainCertificate(readBlocks(file, "client"), file));
    if (main === undefined) return [];
    return [
      {
        file,
        serial: serialOf(main),
        name: commonNameOf(main),
        kind: kindOf(main),
        isEnrolled: isEnrolled(main),
      },
    ];
  });
}

/** @throws UsageError for a client's bundle, invalid_bundle */
export function readRevokingBundle(source: string): ServerBundle {
  const bundle = readServer(source);
  if (mayBeUsedFor(bundle.leaf, "serverAuth")) return bundle;
  throw new UsageError(`${source} is no server bundle; name the server's with --server-in`);
}

/**
 * Warns of short serials that match no bundle in the directory. Other CAs do issue short serials,
 * but more often the user has pasted only the beginning of one.
 */
export function shortSerialNotes(serials: readonly string[], directory: string): string[] {
  const short = serials.filter((serial) => serial.length < ownSerialDigits);
  if (short.length === 0) return [];
  const known = certificatesBeside(directory);
  return short.flatMap((provided) => {
    if (known.some(({ serial }) => serial === provided)) return [];
    const meant = known
      .filter(({ serial }) => serial.startsWith(provided))
      .map(({ file, serial }) => `; to revoke ${file}, run: lockd auth revoke ${serial}`);
    const why = `lockd's serials have ${ownSerialDigits} digits, and only a whole one counts`;
    const doubt = `${provided} matches no bundle in ${directory} and may revoke nobody`;
    const ca = provided.length < caSerialDigitsMin ? "; one this short never revokes a CA" : "";
    return `${doubt}: ${why}${ca}${meant.join("")}`;
  });
}

/**
 * Gives all bundles the same denylist: the union of their lists and the new serials. A bundle that
 * cannot be changed is reported in `failures`, and does not stop the others.
 */
export async function revoke(revocation: Revocation, withLock: DirectoryLock) {
  const { serials, source, target, propagates } = revocation;
  readRevokingBundle(source);
  return await withLock(path.dirname(propagates ? source : target.file), async () => {
    const bundle = readServer(source);
    const file = fileFor(target);
    const beside = propagates ? bundlesIn(path.dirname(source), "server") : [];
    const others = beside.filter((other) => other !== file);
    const listOf = (other: string) => orUndefined(() => readServer(other).denylist) ?? [];
    const all = [...serials, ...bundle.denylist, ...[file, ...others].flatMap(listOf)];
    const denylist = [...new Set(all)].sort();
    await saveBundle(file, withDenylist(bundle, denylist));
    const propagated: string[] = [];
    const failures: string[] = [];
    for (const other of others) {
      try {
        await saveBundle(other, withDenylist(readServer(other), denylist));
        propagated.push(other);
      } catch (error) {
        failures.push(reasonOf(error));
      }
    }
    return { updated: file, propagated, failures, denylist };
  });
}

function withDenylist(bundle: ServerBundle, serials: readonly string[]): PemBlock[] {
  const blocks = bundle.blocks.filter(
    (block) => block.label !== denylistLabel && !isSpareCaKey(block, bundle),
  );
  const storage = blocks.findIndex(isStorageBlock);
  return blocks.toSpliced(storage === -1 ? blocks.length : storage, 0, ...denylistBlocks(serials));
}

/**
 * True for the CA's private key in an older bundle, if `ca.pem` has it too and so it can be
 * dropped.
 */
function isSpareCaKey(block: PemBlock, { hasCaKey, source }: ServerBundle): boolean {
  if (!hasCaKey || !block.label.endsWith("PRIVATE KEY")) return false;
  const ca = orUndefined(() => readCa(path.join(path.dirname(source), "ca.pem")));
  return ca?.key.equals(createPrivateKey(formatPem([{ ...block, headers: {} }]))) === true;
}
