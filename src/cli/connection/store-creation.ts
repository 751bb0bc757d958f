/**
 * Which commands may create a store. With a mistyped `--store`, a command that reads, pauses or
 * purges would succeed on a new, empty store, and the user would take that for the real one.
 */
import { orUndefined } from "../../api/or-undefined.ts";
import { type ConnectInput, defaultStoreUrl } from "./mode.ts";

/** The commands with which people begin to use a store. All others expect one that exists. */
const firstCommands: ReadonlySet<string> = new Set([
  "acquire",
  "attachments:put",
  "bench",
  "dequeue",
  "dev",
  "edit",
  "enqueue",
  "mcp",
  "mutate",
  "namespace:set:keys",
  "namespace:set:retention",
  "namespace:set:query",
  "queue:set",
  "restore",
  "run",
  "schedule:add",
  "set",
  "sql",
  "subscribe",
  "tc:init",
  "tc:join",
  "txn:begin",
  "update",
  "work",
]);

/** Any command may create the default store, whose name nobody can have mistyped. */
export async function mayCreateStore(
  { commandId, env }: ConnectInput,
  storeUrl: string,
): Promise<boolean> {
  if (commandId === undefined || firstCommands.has(commandId)) return true;
  const { parseStoreUrl } = await import("../../storage/store-url.ts");
  const [named, own] = [() => storeUrl, () => defaultStoreUrl(env)].map((text) =>
    orUndefined(() => parseStoreUrl(text())),
  );
  return named?.kind === "disk" && own?.kind === "disk" && named.directory === own.directory;
}
