/** Parses transaction ids and participants from the command line. */
import { isXidText } from "../../api/names.ts";
import type { TxnParticipant } from "../../api/transactions.ts";
import { UsageError } from "../../api/usage-error.ts";
import { firstGiven } from "../../platform/values.ts";
import type { ConnectInput } from "../connection/mode.ts";
import { Flags, optionalArg, outputFlag, type ParsedFlags } from "../flags.ts";
import { Shell } from "../shell/shell.ts";
import { txnTarget } from "../shell/shell-rules.ts";
import { txnLocalOf } from "./txn-locality.ts";

export const txnArgs = { txn: optionalArg("the transaction id") } as const;

export const txnFlags = {
  "txn-id": Flags.string({
    description: "transaction id, an xid, also as the first argument [env: LOCKD_CLIENT_TXN_ID]",
  }),
  output: outputFlag("text", "json"),
} as const;

/** Flags that add participants to a transaction. */
export const participantFlags = {
  participant: Flags.string({
    char: "p",
    multiple: true,
    description:
      "[NAMESPACE:]KEY[@ISLAND], the island by name or backend hash; repeat it, or use commas",
  }),
  namespace: Flags.string({
    char: "n",
    env: "LOCKD_CLIENT_NAMESPACE",
    description: 'namespace of participants that name none; default "default"',
  }),
} as const;

type TxnIdFlag = Pick<ParsedFlags<typeof txnFlags>, "txn-id">;

/** @throws UsageError when the id is missing or malformed */
export function txnIdInput(
  flags: TxnIdFlag,
  argument: string | undefined,
  env: NodeJS.ProcessEnv,
): string {
  const provided = firstGiven(argument, flags["txn-id"], env.LOCKD_CLIENT_TXN_ID, env.LOCKD_TXN_ID);
  if (provided === undefined) {
    throw new UsageError("--txn-id is required (or set LOCKD_CLIENT_TXN_ID; see lockd txn begin)");
  }
  if (isXidText(provided)) return provided;
  throw new UsageError(
    `"${provided}" is not a transaction id: 20 characters of 0-9 a-v, then 0 or g`,
  );
}

/**
 * The transaction that a command is about, and how to connect for it: one over islands takes a
 * coordinator's certificate. @throws UsageError
 */
export function txnInput(flags: TxnIdFlag, argument: string | undefined, provided: ConnectInput) {
  const txnId = txnIdInput(flags, argument, provided.env);
  const txnLocal = txnLocalOf(argument ?? flags["txn-id"], provided.env);
  const needsTcBundle = txnLocal === undefined ? undefined : !txnLocal;
  const target = txnTarget(new Shell(provided.env), provided, txnId);
  return { txnId, txnLocal, input: { ...target, needsTcBundle } };
}

/** Parses every `-p`; each may be a comma-separated list. @throws UsageError */
export function participantsInput(
  flags: ParsedFlags<typeof participantFlags>,
): readonly TxnParticipant[] {
  const fallback = firstGiven(flags.namespace) ?? "default";
  const items = (flags.participant ?? []).flatMap((list) => splitUnescaped(list, ","));
  return items
    .filter((text) => text.trim() !== "")
    .map((text) => {
      const { namespace = fallback, key, island } = parseKey(text.trim(), "participant");
      return { namespace, key, backendHash: island };
    });
}

/**
 * Parses `[NAMESPACE:]KEY[@ISLAND]` at the first `:` and the last `@`. A backslash escapes these, a
 * comma and itself. @throws UsageError
 */
export function parseKey(text: string, what: string) {
  const parts = splitUnescaped(text, "@");
  const island = parts.length > 1 ? parts.pop()?.trim() : undefined;
  const names = splitUnescaped(parts.join("@"), ":");
  const namespace = names.length > 1 ? names.shift()?.trim() : undefined;
  const key = names
    .join(":")
    .replace(/\\([\\:@,])/g, "$1")
    .trim();
  if (key !== "" && namespace !== "" && island !== "") return { namespace, key, island };
  throw new UsageError(`${what} "${text}" must be [NAMESPACE:]KEY[@ISLAND]`);
}

/** Splits at each `separator` that no backslash escapes; the parts keep their escapes. */
function splitUnescaped(text: string, separator: string): string[] {
  const parts = [""];
  for (const [piece] of text.matchAll(/\\?./gs)) {
    if (piece === separator) parts.push("");
    else parts[parts.length - 1] += piece;
  }
  return parts;
}
