/** Turns an error into its text or JSON for stderr, and its exit code. */

import { errorEntry } from "../../api/error-registry.ts";
import { LockdApiError, LockdError } from "../../api/errors.ts";
import { lockHolderAdvice } from "../../api/lock-holder-advice.ts";
import { foldKey } from "../../api/names.ts";
import { openFilesAdvice } from "../../api/open-files-advice.ts";
import { repairCommand } from "../../api/revocations.ts";
import { exitCodeOf } from "../../api/usage-error.ts";
import { describeFailure, plainText, shellWord } from "../../platform/text.ts";
import { otherQueueOfMessage } from "../shell/shell-rules.ts";
import { stateIn } from "../shell/shell-state.ts";
import { asLines } from "./plain-text.ts";

export interface FailureReport {
  readonly exitCode: number;
  /** For people: the error, and what to do next. */
  readonly text: string;
  readonly json: Readonly<Record<string, unknown>>;
}

/** @param command the id of the command that failed */
export function failureReport(error: unknown, command = ""): FailureReport {
  if (error instanceof PartialFailure) {
    // Report the cause, plus the progress made before it.
    const { cause, field, count } = error.part;
    const { exitCode, text, json } = failureReport(cause);
    return { exitCode, text: text + asLines(error.text), json: { ...json, [field]: count } };
  }
  const exitCode = exitCodeOf(error);
  const { detail } = describeFailure(error);
  if (!(error instanceof LockdError)) {
    return {
      exitCode,
      text: asLines(`lockd: internal: ${detail}`),
      json: { error: "internal", detail, exit_code: exitCode },
    };
  }
  const api = error instanceof LockdApiError ? error : undefined;
  const retryAfter = api?.retryAfterMs;
  const shown = api === undefined ? detail : plainText(detail);
  // The API's code for a held key is `waiting`, which would mislead here: the wait is over.
  const isBusy = error.code === "waiting" && /\bheld by | already held/.test(detail);
  const lines = [`lockd: ${isBusy ? "busy" : plainText(error.code)}: ${shown}`];
  if (retryAfter !== undefined && retryAfter > 0) {
    lines.push(`retry after ${Math.ceil(retryAfter / 1000)}s`);
  }
  // A repeated request may have been refused for what its first attempt did.
  if (api?.outcomeUnknown && api.status < 500 && api.code !== "waiting") {
    lines.push("an earlier attempt got no response, and may have been carried out");
  }
  const next = isBusy
    ? "try waiting longer, or see `lockd status KEY`"
    : nextStep(error, detail, command);
  if (next !== undefined && error.code !== "usage") lines.push(`next: ${next}`);
  return {
    exitCode,
    text: asLines(lines),
    json: {
      error: error.code,
      detail,
      status: api?.status === 0 ? undefined : api?.status,
      exit_code: exitCode,
      current_version: api?.currentVersion,
      current_etag: api?.currentEtag === "" ? undefined : api?.currentEtag,
      leader_endpoint: api?.leaderEndpoint,
      retry_after_seconds: retryAfter === undefined ? undefined : Math.ceil(retryAfter / 1000),
      qrf_state: api?.qrfState,
      endpoint: error.endpoint,
      correlation_id: error.correlationId,
      outcome_unknown: error.outcomeUnknown ? true : undefined,
    },
  };
}

const fileLockCodes: ReadonlySet<string> = new Set([
  "store_unavailable",
  "store_unusable",
  "file_busy",
  "fence_unusable",
]);

/** What the registry advises for the code, unless the cause shows that it cannot help. */
function nextStep(error: LockdError, detail: string, command: string): string | undefined {
  const { code, cause, outcomeUnknown } = error;
  // The process that a server names is on that server's machine.
  const isLocalFile = error.endpoint === undefined && fileLockCodes.has(code);
  const holderAdvice = isLocalFile ? lockHolderAdvice(detail) : undefined;
  if (holderAdvice !== undefined) return holderAdvice;
  const filesAdvice = code.startsWith("store_") ? openFilesAdvice(detail) : undefined;
  if (filesAdvice !== undefined) return filesAdvice;
  if (code === "node_passive" && error instanceof LockdApiError && error.leaderEndpoint) {
    const servers = shellWord([error.endpoint ?? "STANDBY", error.leaderEndpoint].join());
    return plainText(`name the owner too, with --server ${servers} or lockd context set --server`);
  }
  if ((code === "transport" || code === "timeout") && outcomeUnknown) {
    const check = "check the server with `lockd doctor`, and the effect before you repeat it";
    return `this request may have been carried out; ${check}`;
  }
  if (code === "timeout" && error.operation === "wait") {
    return "wait longer with --wait; `lockd queue show --finished` shows where the job stands";
  }
  const [, queue, messageId] = /^there is no (\S+) message (\S+)$/.exec(detail) ?? [];
  if (code === "not_found" && queue && messageId) return missingMessageAdvice(queue, messageId);
  if (code.startsWith("txn_") && detail.includes("lockd txn begin")) return undefined;
  // The server has named the invitation that this client needs.
  if (code === "namespace_forbidden" && detail.includes("lockd tc invite")) return undefined;
  if (code.endsWith("_forbidden") && detail.includes("--rights-file")) {
    return "edit that rights file on every server; a running server notices a change by itself";
  }
  if (code === "tc_forbidden" && /^txn:(commit|rollback)$/.test(command)) {
    const release = `lockd release KEY${command === "txn:commit" ? "" : " --rollback"}`;
    return (
      `run \`${release}\` on a key that you have changed, which decides the whole transaction; ` +
      "to decide by id, get a certificate with `lockd tc invite --client NAME --coordinator`, " +
      "or in a cluster that is set up by hand, trust its CA with `lockd tc trust add`"
    );
  }
  if (code === "not_found" && detail.startsWith("the backup is empty")) {
    return "check that this is the right store; if it was lost, restore the last backup";
  }
  if (code === "invalid_bundle" && detail.includes("the machine that has ca.pem")) return undefined;
  if (code === "self_fenced" && detail.includes("no room to renew")) {
    return "see the server's log and its max-ttl, and compare the clocks";
  }
  if (code === "not_one_cluster" && detail.includes("has left the cluster")) {
    return "run `lockd tc join` on that server's machine, and repeat this command";
  }
  if (code === "store_corrupt" && detail.includes(repairCommand)) return undefined;
  if (code === "namespace_forbidden" && detail.includes("lacks read access to all namespaces")) {
    const reader = "a bundle of `lockd auth new client --read-all`";
    return `use --bundle with tc-client.pem, or with ${reader}`;
  }
  if (code === "lease_required" && isLeaseOfOtherKey(detail, process.env)) {
    return "that lease is for another key; acquire this one, or use `run --also KEY[@ISLAND]`";
  }
  const isMissing = (cause as NodeJS.ErrnoException | undefined)?.code === "ENOENT";
  return code === "invalid_bundle" && isMissing ? "check the path" : errorEntry(code)?.next;
}

function missingMessageAdvice(queue: string, messageId: string): string {
  const { env } = process;
  const own = otherQueueOfMessage(env, { queue, messageId });
  if (own !== undefined) {
    const rule = "a shell knows only the message of its last dequeue";
    return plainText(`that message is in another queue, ${own}: ${rule}`);
  }
  const gone = "the message was acknowledged already, or is dead, cancelled or expired";
  const { redirectedMessageId } = stateIn(env);
  if (messageId !== redirectedMessageId || messageId === env.LOCKD_QUEUE_PLACE_OF) return gone;
  const cause = "an acquire has chosen a store since the dequeue";
  return `${cause}; if the message is in another, name that with --store, --server or --island`;
}

/**
 * True if the lease that `run` or `acquire` exported was presented for a key other than its own.
 */
function isLeaseOfOtherKey(detail: string, env: NodeJS.ProcessEnv): boolean {
  const [, key, leaseId] = /^[^/\s]+\/(.+) is not held under lease (\S+)$/.exec(detail) ?? [];
  const own = env.LOCKD_CLIENT_KEY?.replace(/^\//, "") ?? "";
  return (
    key !== undefined &&
    leaseId === env.LOCKD_CLIENT_LEASE &&
    !["", key].some((one) => one === own || one === foldKey(own))
  );
}

export interface PartialProgress {
  /** The error that stopped the work. */
  readonly cause: unknown;
  /** Name of the count, as in the command's normal output, such as `purged`. */
  readonly field: string;
  readonly count: number;
  /** Undefined when unknown. */
  readonly total: number | undefined;
  /** True when the last call's outcome is unknown, so `count` may be too low. */
  readonly isOutcomeUnknown: boolean;
  /** True when running the same command again does the rest. */
  readonly isResumable: boolean;
}

/** A bulk command stopped partway. Reported like its cause, plus how far it got. */
export class PartialFailure extends LockdError {
  override readonly name = "PartialFailure";
  readonly part: PartialProgress;

  constructor(part: PartialProgress) {
    const { cause } = part;
    super(cause instanceof LockdError ? cause.code : "internal", String(cause), { cause });
    this.part = part;
  }

  get text(): string {
    const { field, count, total, isOutcomeUnknown, isResumable } = this.part;
    const of = total === undefined ? "" : ` of ${total}`;
    const more = isOutcomeUnknown ? ", plus whatever the last call did" : "";
    const next = isResumable ? "; the same command goes on with the rest" : "";
    return `${field}=${count}${of}${more}${next}`;
  }
}
