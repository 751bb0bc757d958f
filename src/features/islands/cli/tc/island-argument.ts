/** Which island `lockd tc leave ISLAND` means. An address may be outdated, and a leave is final. */
import { isIslandName } from "../../../../api/island-name.ts";
import type { DepartOptions, DepartRequest } from "../../../../api/islands.ts";
import { UsageError } from "../../../../api/usage-error.ts";
import { describeFailure } from "../../../../platform/text.ts";
import type { ListedServer } from "../../ports/island-list.ts";
import { urlsOf } from "../cluster-names.ts";
import type { ClusterView } from "./cluster-command.ts";

export interface LeaveView extends Pick<ClusterView, "input" | "status" | "names"> {
  /** The current and then the former servers in this machine's `islands.json`, newest first. */
  readonly listed: readonly ListedServer[];
  /** The backend hash of the server at that endpoint: "" for a standby, undefined if silent. */
  hashAt(endpoint: string): Promise<string | undefined>;
}

/**
 * Only the server knows the names of islands that were removed, or never admitted.
 * @throws UsageError
 */
export async function islandInput(
  view: LeaveView,
  text: string,
  { finish }: DepartOptions = {},
): Promise<DepartRequest> {
  const { names, input, status, listed } = view;
  const isAddress = names.isAddress(text);
  // A host that has the name of a former island may serve another island now.
  if (isAddress && listed.some(({ name }) => name === text)) return { name: text };
  const backendHash = await names.find(text, input).catch((error: unknown) => {
    if (isIslandName(text) && describeFailure(error).code === "transport") return undefined;
    throw error;
  });
  // `--finish` expels no island, and is meant for a server at an old address.
  if (isAddress && !finish) await refuseOldAddress(view, urlsOf(text), backendHash);
  if (backendHash === undefined) {
    if (isIslandName(text)) return { name: text };
    throw new UsageError(`${names.unknown(text).message}; to make one leave: lockd tc leave NAME`);
  }
  const [named, ...others] = status.islands.filter(({ name }) => name === text);
  if (named === undefined || others.length > 0 || named.backendHash === backendHash) {
    return { backendHash };
  }
  throw new UsageError(
    `the context or config file has the address of ${names.label(backendHash)} for ${text}; ` +
      `to make the island ${text} leave: lockd tc leave ${named.backendHash}`,
  );
}

/** @throws UsageError if the island is not at these URLs: it runs elsewhere, or another is there */
async function refuseOldAddress(view: LeaveView, urls: readonly string[], found?: string) {
  const { status, names, listed } = view;
  const last = listed.find(({ endpoint, backendHash }) => backendHash && urls.includes(endpoint));
  const hash = found ?? last?.backendHash;
  const island = status.islands.find(({ backendHash }) => backendHash === hash);
  if (island === undefined) return;
  const label = names.label(island.backendHash);
  const refuse = (why: string): never => {
    throw new UsageError(`${why}; to make the whole island leave: lockd tc leave ${label}`);
  };
  // Another island may have taken the address since the last poll.
  const hashes = found ? await Promise.all(urls.map(view.hashAt)) : [];
  if (hashes.some((one) => one === found || one === "")) return;
  const address = urls.join(" or ");
  if (island.reachable && !urls.includes(island.endpoint ?? "")) {
    refuse(`${label} runs at ${island.endpoint}, not at ${address}, and stays`);
  }
  if (hashes.some(Boolean)) refuse(`another store than that of ${label} responds at ${address}`);
}
