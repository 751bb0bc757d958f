/** Validates attachment requests. The order of the checks decides which error a caller sees. */
import type {
  AttachmentSelector,
  AttachRequest,
  ListAttachmentsRequest,
} from "../../../api/attachments.ts";
import { parseDecimal } from "../../../api/decimals.ts";
import { failure } from "../../../api/errors.ts";
import { normalizeKey, normalizeNamespace } from "../../../api/names.ts";
import {
  type CheckedRead,
  checkWriteClaim,
  present,
  publicTarget,
  requireKeyText,
  requireLeaseId,
  requireToken,
  requireTxnId,
} from "../checked-requests.ts";
import type { EntrySelector } from "./stage-attachment.ts";

export interface AttachmentOptions {
  readonly defaultNamespace: string;
  readonly attachmentBytesMax?: number | undefined;
}

/** Longest attachment name in UTF-8 bytes: it goes into the record and into one HTTP header. */
const attachmentNameBytesMax = 1_024;

/** Longest content type in characters; real ones are far shorter. */
const attachmentTypeLengthMax = 255;

/** Bytes. Longest attachment when the upload names no limit of its own. */
const attachmentBytesMaxDefault = 2 ** 40;

export type CheckedAttach = ReturnType<typeof checkAttach>;

const typeDefault = "application/octet-stream";

/** Printable ASCII: the content type must fit into an HTTP header. */
const typePattern = /^[\x20-\x7e]+$/;

export function checkAttach(request: AttachRequest, options: AttachmentOptions) {
  requireKeyText(request);
  const name = present(request.name);
  if (name === "") throw failure("missing_attachment", "no attachment name given");
  const claim = checkWriteClaim(request, options.defaultNamespace);
  const bytesMax = checkBytesMax(request, options.attachmentBytesMax);
  checkName(name);
  const type = present(request.contentType);
  if (type !== "" && (type.length > attachmentTypeLengthMax || !typePattern.test(type))) {
    throw failure(
      "invalid_attachment",
      `the content type of "${shown(name)}" must be 1 to ${attachmentTypeLengthMax} printable ` +
        "ASCII characters",
    );
  }
  return {
    claim,
    name,
    contentType: type === "" ? typeDefault : type,
    /** Infinity for no limit. */
    bytesMax,
    preventOverwrite: request.preventOverwrite ?? false,
  };
}

function checkBytesMax(request: AttachRequest, byDefault = attachmentBytesMaxDefault): number {
  const bytesMax = parseDecimal(request.maxBytes, "invalid_max_bytes", "max_bytes") ?? byDefault;
  if (bytesMax < 0) {
    throw failure("invalid_max_bytes", `max_bytes must be at least 0, not ${bytesMax}`);
  }
  return bytesMax === 0 ? Number.POSITIVE_INFINITY : bytesMax;
}

function checkName(name: string): void {
  if (!name.isWellFormed()) {
    throw failure("invalid_attachment", `the name "${shown(name)}" is not valid Unicode text`);
  }
  if (Buffer.byteLength(name) > attachmentNameBytesMax) {
    throw failure(
      "invalid_attachment",
      `the name "${shown(name)}" is longer than ${attachmentNameBytesMax} bytes`,
    );
  }
}

/** The name for error messages: shortened, without control characters. */
function shown(name: string): string {
  const printable = name.toWellFormed().replace(/\p{Cc}/gu, " ");
  return printable.length > 80 ? `${printable.slice(0, 77).toWellFormed()}...` : printable;
}

/** List and download: public when asked for and no lease id is given. */
export function checkRead(request: ListAttachmentsRequest, defaultNamespace: string): CheckedRead {
  const text = requireKeyText(request);
  const open = publicTarget(request, text, defaultNamespace);
  if (open !== undefined) return { target: open, claim: undefined };
  const fencingToken = requireToken(request);
  const namespace = normalizeNamespace(request.namespace, defaultNamespace);
  const txnId = requireTxnId(request);
  const target = { namespace, key: normalizeKey(text) };
  return { target, claim: { ...target, leaseId: requireLeaseId(request), txnId, fencingToken } };
}

export function checkSelector(request: AttachmentSelector): EntrySelector {
  const id = present(request.id);
  const name = present(request.name);
  if (id === "" && name === "") {
    throw failure("missing_attachment", "neither a name nor an id of an attachment given");
  }
  return { id: id === "" ? undefined : id, name: name === "" ? undefined : name };
}
