/** Flags, transfers and output of the attachment commands. */

import type {
  AttachmentInfo,
  AttachmentList,
  AttachmentSelector,
  AttachRequest,
  AttachResult,
  DeleteAllAttachmentsResult,
  DeleteAttachmentResult,
  RetrievedAttachment,
} from "../../api/attachments.ts";
import { isReplayable } from "../../api/bodies.ts";
import { escapeControls } from "../../api/control-characters.ts";
import type { LeaseAddress } from "../../api/keys.ts";
import type { BodyIn, Lockd, LockdCall } from "../../api/lockd.ts";
import { attachmentCalls, attachmentInfo } from "../../api/operations/attachments.ts";
import { writeFields } from "../../api/operations/fields.ts";
import { UsageError } from "../../api/usage-error.ts";
import { verifiedBody } from "../../client/leases/attachments.ts";
import { abortableChunks } from "../../platform/bytes/chunks.ts";
import { firstGiven } from "../../platform/values.ts";
import { Flags, type ParsedFlags } from "../flags.ts";
import { openFileBody } from "../input/input.ts";
import { jsonText, writeOut, writeTo } from "../output/output.ts";
import { Progress, type ProgressFlags, progressMode } from "../output/progress.ts";

export const publicFlag = {
  public: Flags.boolean({ description: "read what is committed; needs no lease" }),
} as const;

export const selectorFlags = {
  name: Flags.string({ description: "name of the attachment" }),
  id: Flags.string({ description: "id of the attachment" }),
} as const;

/** @throws UsageError when neither is given */
export function selectorInput(flags: ParsedFlags<typeof selectorFlags>): AttachmentSelector {
  const name = firstGiven(flags.name);
  const id = firstGiven(flags.id);
  if (name === undefined && id === undefined) {
    throw new UsageError("--name or --id is required: which attachment?");
  }
  return { name, id };
}

/** The wire format, which omits unknown fields. */
export function attachmentJson(info: AttachmentInfo) {
  return writeFields(attachmentInfo, info);
}

export function listText(list: AttachmentList, output: string): string {
  if (output === "json") return jsonText(writeFields(attachmentCalls.list.response, list));
  // A tab or line break inside a name must not look like one between the columns.
  const rows = list.attachments.map(({ name, size, id }) => {
    const shown = name.replace(/\p{Cc}/gu, " ");
    return `${escapeControls(shown)}\t${JSON.stringify(size)}\t${escapeControls(id)}\n`;
  });
  return rows.join("");
}

/** Version 0 means that nothing was ever committed, and is omitted. */
export function knownVersion(version: number): number | undefined {
  return version === 0 ? undefined : version;
}

/** Dry run: prints the selected attachment, or all without a selector. @throws lease errors */
export async function writeWouldDelete(
  lockd: Lockd,
  lease: LeaseAddress,
  selector: AttachmentSelector | undefined,
  call: LockdCall,
): Promise<void> {
  const { name, id } = selector ?? {};
  const all = (await lockd.attachments.list(lease, call)).attachments;
  const found = all.filter(
    (one) => (name === undefined || one.name === name) && (id === undefined || one.id === id),
  );
  const deleted = selector === undefined ? found.length : found.length > 0;
  await writeOut(jsonText({ dry_run: true, deleted, attachments: found.map(attachmentJson) }));
}

/** `deleted` is a boolean for one attachment and a count for all. */
export async function writeDeleted({
  deleted,
  version,
}: DeleteAttachmentResult | DeleteAllAttachmentsResult): Promise<void> {
  await writeOut(jsonText({ deleted, version: knownVersion(version) }));
}

export interface SaveOptions extends ProgressFlags {
  /** Undefined: standard output. */
  readonly file: string | undefined;
  readonly signal: AbortSignal;
}

/**
 * Streams an attachment out, verifying it; the file appears only if it is complete and intact.
 * @throws truncated, file_unwritable
 */
export async function saveAttachment(
  { attachment, body }: RetrievedAttachment,
  options: SaveOptions,
): Promise<void> {
  const { file, signal } = options;
  const checked = verifiedBody(body, attachment);
  // No bar when the content goes to the same terminal.
  const isTerminal = process.stderr.isTTY && (file !== undefined || !process.stdout.isTTY);
  const mode = progressMode(options, isTerminal);
  const total = attachment.size < 0 ? undefined : attachment.size;
  const progress = new Progress({ label: attachment.name, total }, mode);
  try {
    await writeTo(file, abortableChunks(progress.of(checked), signal));
  } finally {
    await checked.close();
  }
}

/** Streams a file or standard input into an attachment. @throws UsageError for the file */
export async function sendAttachment(
  lockd: Lockd,
  options: { readonly request: AttachRequest; readonly call: LockdCall; readonly file: string },
  flags: ProgressFlags,
): Promise<AttachResult> {
  const { request, call, file } = options;
  const opened = await openFileBody(file);
  const mode = progressMode(flags);
  const progress = new Progress({ label: request.name ?? "", total: opened.size }, mode);
  try {
    return await lockd.attachments.attach(request, watched(opened.body, progress), call);
  } finally {
    await opened.close();
  }
}

/** Counts the body's bytes for the progress display; a replayable body stays replayable. */
function watched(body: AsyncIterable<Uint8Array>, progress: Progress): BodyIn {
  if (!isReplayable(body)) return progress.of(body);
  const size = "size" in body ? body.size : undefined;
  const again = { replayable: true as const, size };
  return { ...again, [Symbol.asyncIterator]: () => progress.of(body) };
}
