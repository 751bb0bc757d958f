/** Looks up names to complete, from a server, the local store or the configuration. */
import type { Lockd } from "../../api/lockd.ts";
import { firstGiven } from "../../platform/values.ts";
import { connect, islandChoices } from "../connection/connect.ts";
import { readContexts, useContextNamespace } from "../connection/contexts.ts";
import { type ConnectInput, clientConfig, selectMode } from "../connection/mode.ts";
import type { Completion, TypedWords } from "./candidates.ts";

/** More candidates than this are too many to read. */
const candidatesMax = 100;

type NameLookup = Completion & { readonly kind: "names" };

/** The result may include names that do not match; the caller filters by prefix. */
export async function liveNames(
  lookup: NameLookup,
  env: NodeJS.ProcessEnv,
  limitMs: number,
): Promise<readonly string[]> {
  const { source, typed } = lookup;
  if (source === "context") return [...readContexts(env).contexts.keys()];
  const input = connectInput(typed, env, limitMs);
  if (source === "island") return await islandChoices(input, limitMs);
  const config = await clientConfig(input);
  const mode = selectMode(input, config);
  // Completion must not create a store.
  if (mode.kind === "inline") {
    const { logOptionsOf } = await import("../store/store-options.ts");
    const { storeExists } = await import("../../storage/open.ts");
    const log = await logOptionsOf(mode.storeUrl, config, env);
    if (!(await storeExists(mode.storeUrl, log))) return [];
  }
  const { lockd, credentials } = await connect(input);
  try {
    // Listing namespaces needs rights on all of them, so offer those that the certificate names.
    const readable = source === "namespace" ? credentials?.readable : undefined;
    if (readable !== undefined) return readable;
    return (await fetchNames(lockd, lookup, env, limitMs)).slice(0, candidatesMax);
  } finally {
    await lockd.close();
  }
}

function connectInput(
  { flags, command }: TypedWords,
  env: NodeJS.ProcessEnv,
  limitMs: number,
): ConnectInput {
  const context = flags.get("context");
  useContextNamespace(context === undefined ? [] : ["--context", context], env);
  const typed = new Set(flags.keys());
  // For `serve`, `--store` is the store to serve, not one to connect to.
  const isServer = command === "serve";
  return {
    flags: {
      config: firstGiven(flags.get("config"), env.LOCKD_CONFIG),
      server: flags.get("server"),
      store: isServer ? undefined : flags.get("store"),
      island: flags.get("island"),
      context,
      bundle: isServer ? undefined : flags.get("bundle"),
      "server-name": flags.get("server-name"),
      inline: flags.has("inline"),
      "disable-mtls":
        flags.has("disable-mtls") || /^(1|true)$/.test(env.LOCKD_CLIENT_DISABLE_MTLS ?? ""),
      timeout: `${limitMs}ms`,
      retries: "-1",
    },
    typed,
    env,
  };
}

async function fetchNames(
  lockd: Lockd,
  { source, prefix, typed }: NameLookup,
  env: NodeJS.ProcessEnv,
  timeoutMs: number,
): Promise<readonly string[]> {
  const { flags, args } = typed;
  const call = { timeoutMs };
  const limit = candidatesMax;
  if (source === "attachment") {
    const key = firstGiven(args[0], flags.get("key"), env.LOCKD_CLIENT_KEY);
    const namespace = firstGiven(flags.get("namespace"), env.LOCKD_CLIENT_NAMESPACE);
    const request = { key, namespace, public: true };
    const { attachments } = await lockd.attachments.list(request, call);
    return attachments.map(({ name }) => name);
  }
  const isQueue = source === "queue" || source === "letter" || source === "message";
  const namespace = firstGiven(
    flags.get("namespace"),
    isQueue ? env.LOCKD_QUEUE_NAMESPACE : undefined,
    env.LOCKD_CLIENT_NAMESPACE,
  );
  if (source === "letter") {
    const request = { queue: args[0], namespace, limit };
    const { letters } = await lockd.queues.deadLetters(request, call);
    return letters.map(({ messageId }) => messageId);
  }
  if (source === "message") {
    const request = { queue: args[0], namespace, limit };
    const { messages } = await lockd.observation.messages(request, call);
    return messages.map(({ messageId }) => messageId);
  }
  const { names } = await lockd.observation.names({ kind: source, namespace, prefix, limit }, call);
  return names;
}
