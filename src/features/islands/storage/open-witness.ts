/**
 * Opens a witness: a store that votes without a server. Every island writes to it, so none owns it.
 */
import { failure, LockdError } from "../../../api/errors.ts";
import { withoutToken } from "../../../platform/text.ts";
import type { BlobSettings } from "../../../ports/blob-settings.ts";
import { type OpenStoreOptions, openStore } from "../../../storage/open.ts";
import { locationOf } from "../../../storage/store-location.ts";
import { type LogUrl, type PostgresUrl, parseStoreUrl } from "../../../storage/store-url.ts";
import { azureAccess } from "../../shared-log/entry.ts";
import type { Witness } from "../ports/peers.ts";
import { voterLocation } from "./voter-location.ts";

/**
 * A new witness is plaintext: islands share no storage key, and votes hold only ids and outcomes.
 * @throws invalid_voters, and as `openStore`
 */
export async function openWitness(
  text: string,
  { settings, onNotice }: Pick<OpenStoreOptions, "onNotice"> & { readonly settings: BlobSettings },
): Promise<Witness> {
  const url = witnessUrl(text, settings);
  const parsed = parseStoreUrl(url);
  // The region and KMS key of the server's own bucket would win over those in the URL.
  const awsRegion = "region" in parsed ? parsed.region : undefined;
  const overrides = { awsRegion, s3KmsKeyId: undefined, awsKmsKeyId: undefined };
  const store = await openStore(url, {
    accessMode: "multi-process",
    encryption: { disabled: true },
    log: { settings: { ...settings, ...overrides }, catchesUp: true },
    ...(onNotice && { onNotice }),
  }).catch((error: unknown) => {
    if (!(error instanceof LockdError && error.code === "store_encrypted")) throw error;
    throw failure("invalid_voters", `${url} holds encrypted data; name an empty place instead`);
  });
  try {
    return {
      store,
      url,
      place: await voterLocation(await locationOf(url), { ...settings, ...overrides }),
    };
  } catch (error) {
    await store.close();
    throw error;
  }
}

/**
 * The canonical URL of a witness, with what this server's settings add to it, so that all islands
 * reach the same store. @throws invalid_store, invalid_voters
 */
export function witnessUrl(text: string, settings: BlobSettings): string {
  const url = parseStoreUrl(text);
  const refuse = (why: string): Error => failure("invalid_voters", why);
  if (url.kind === "memory") throw refuse("a witness must outlive the servers; mem:// does not");
  if (url.kind === "azure" && url.sas !== undefined) {
    throw refuse("a witness's URL is stored and shown; give each server --azure-sas-token instead");
  }
  if (url.kind === "postgres") {
    if (withoutToken(url.connection) === url.connection) return url.connection;
    throw refuse("a witness's URL is stored and shown; give each server PGPASSWORD or a .pgpass");
  }
  const { names, options } = partsOf(url, settings);
  const query = Object.entries(options).flatMap(([name, value]) =>
    value === undefined ? [] : [`${name}=${escapeUrlPart(String(value))}`],
  );
  return `${url.kind}://${escapeUrlPart(names)}${query.length === 0 ? "" : "?"}${query.join("&")}`;
}

function partsOf(url: Exclude<LogUrl, PostgresUrl>, settings: BlobSettings) {
  if (url.kind === "disk") return { names: url.directory, options: { shared: url.isShared } };
  const inside = `/${url.prefix}`.slice(0, -1);
  if (url.kind === "azure") {
    const { account, endpoint } = azureAccess(url, settings).access;
    return { names: `${account}/${url.container}${inside}`, options: { endpoint } };
  }
  const isAws = url.kind === "aws";
  const options = {
    endpoint: isAws ? url.host : undefined,
    insecure: url.isSecure ? undefined : true,
    "path-style": url.pathStyle,
    region: url.region ?? (isAws ? awsRegionOf(settings) : undefined),
    "kms-key-id": url.kmsKeyId,
  };
  return { names: `${isAws ? "" : `${url.host}/`}${url.bucket}${inside}`, options };
}

function awsRegionOf({ awsRegion, env = process.env }: BlobSettings): string | undefined {
  return awsRegion || env.AWS_REGION || env.AWS_DEFAULT_REGION || undefined;
}

function escapeUrlPart(text: string): string {
  return text.replace(/[%?#&+\s]/g, encodeURIComponent);
}
