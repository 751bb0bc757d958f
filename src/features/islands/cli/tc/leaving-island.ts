/** Which island `lockd tc leave ISLAND` means. An address may be outdated, and a leave is final. */
import { isIslandName } from "../../../../api/island-name.ts";
import type { DepartRequest } from "../../../../api/islands.ts";
import { UsageError } from "../../../../api/usage-error.ts";
import { describeFailure } from "../../../../platform/text.ts";
import type { ListedServer } from "../../ports/island-list.ts";
import { urlsOf } from "../cluster-names.ts";
import type { ClusterView } from "./cluster-command.ts";

export interface LeaveView extends Pick<ClusterView, "input" | "status" | "names"> {
  /** The current and then the former servers in this machine's `islands.json`, newest first. */
  readonly listed: readonly ListedServer[];
  /** True if a server responds at that endpoint, even as a standby. */
  responds(endpoint: string): Promise<boolean>;
}

/**
 * Only the server knows the names of islands that were removed, or never admitted.
 * @throws UsageError
 */
export async function islandInput(view: LeaveView, text: string): Promise<DepartRequest> {
  const { names, input, status, listed } = view;
  const isAddress = names.isAddress(text);
  // A host that has the name of a former island may serve another island now.
  if (isAddress && listed.some(({ name }) => name === text)) return { name: text };
  const backendHash = await names.find(text, input).catch((error: unknown) => {
    if (isIslandName(text) && describeFailure(error).code === "transport") return undefined;
    throw error;
  });
  if (isAddress) await refuseOldAddress(view, urlsOf(text), backendHash);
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

/** @throws UsageError if the island does not respond at these URLs, and runs at another */
async function refuseOldAddress(view: LeaveView, urls: readonly string[], found?: string) {
  const { status, names, listed } = view;
  const last = listed.find(({ endpoint, backendHash }) => backendHash && urls.includes(endpoint));
  const hash = found ?? last?.backendHash;
  const island = status.islands.find(({ backendHash }) => backendHash === hash);
  if (island?.reachable !== true || urls.includes(island.endpoint ?? "")) return;
  if (found && (await Promise.all(urls.map(view.responds))).includes(true)) return;
  const label = names.label(island.backendHash);
  throw new UsageError(
    `${label} runs at ${island.endpoint}, not at ${urls.join(" or ")}, and stays; ` +
      `to make the whole island leave: lockd tc leave ${label}`,
  );
}
