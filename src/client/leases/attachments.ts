/** The library's attachments: public reads, and reads and writes under a lease. */
import { createHash } from "node:crypto";
import type { AttachmentInfo as ProtocolAttachment } from "../../api/attachments.ts";
import { LockdConfigError, LockdTransportError, SessionClosedError } from "../../api/errors.ts";
import type { BodyOut, BodyOutStream } from "../../api/lockd.ts";
import { checkCalls } from "../arguments/checked-calls.ts";
import { streamedBody } from "../calls/body-input.ts";
import type { Call } from "../calls/call-types.ts";
import { ReadOnceBody } from "../calls/once-body.ts";
import { dateOf, withoutEmpty } from "../calls/results.ts";
import { callParameter, type Signatures } from "../calls/signatures.ts";
import type { HeldLease } from "./held-lease.ts";
import type {
  AttachmentBody,
  AttachmentInfo,
  AttachmentReader,
  AttachmentSelector,
  AttachmentStore,
} from "./lease-types.ts";

const selectorParameters = [["selector", "object"], callParameter] as const;

const readerSignatures = {
  list: [callParameter],
  retrieve: selectorParameters,
  retrieveAll: [callParameter],
} as const satisfies Signatures<AttachmentReader>;

const attachOptions = {
  name: "text",
  body: "body",
  contentType: "text",
  maxBytes: "number",
  preventOverwrite: "flag",
} as const;

const attachmentSignatures = {
  attach: [["attachment", attachOptions], callParameter],
  delete: selectorParameters,
  deleteAll: [callParameter],
} as const satisfies Signatures<AttachmentStore, keyof AttachmentReader>;

/** Lists attachments, and verifies them while they download. `wrap` may wrap each body. */
export function attachmentReader(
  access: Pick<HeldLease, "lockd" | "address" | "transportOptions" | "whileOpen">,
  wrap = (body: BodyOutStream) => body,
): AttachmentReader {
  const attachments = () => access.lockd.attachments;
  const list = (options?: Call): Promise<AttachmentInfo[]> =>
    access.whileOpen("list attachments", async () => {
      const found = await attachments().list(access.address(), access.transportOptions(options));
      return found.attachments.map(attachmentInfo);
    });
  const retrieve = (selector: AttachmentSelector, options?: Call): Promise<AttachmentBody> =>
    access.whileOpen("retrieve an attachment", async () => {
      const request = { ...access.address(), ...checkedSelector(selector) };
      const { attachment, body } = await attachments().retrieve(
        request,
        access.transportOptions(options),
      );
      const checked = new ReadOnceBody(wrap(verifiedBody(body, attachment)), attachment.size);
      return Object.assign(checked, { info: attachmentInfo(attachment) });
    });
  const reader: AttachmentReader = {
    list,
    retrieve,
    async *retrieveAll(options) {
      for (const { id, name } of await list(options)) {
        await using body = await retrieve({ id, name }, options);
        yield body;
      }
    },
  };
  return checkCalls(reader, readerSignatures, ["retrieveAll"]);
}

/** Attachments under a session's lease. Bodies still open when the session ends are closed. */
export function attachmentStore(lease: HeldLease): AttachmentStore {
  const attachments = () => lease.lockd.attachments;
  const open = new Set<BodyOutStream>();
  lease.atEnd(() => {
    for (const body of open) body.close().catch(() => {});
  });
  /** Wraps a body so that reading it fails once the lease is released. */
  const wrap = (source: BodyOutStream): BodyOutStream => {
    const body: BodyOutStream = {
      async *[Symbol.asyncIterator]() {
        try {
          yield* untilSessionEnds(lease.watchBody({ body: source }).body, lease);
        } finally {
          open.delete(body);
        }
      },
      close: () => {
        open.delete(body);
        return source.close();
      },
    };
    if (lease.over) body.close().catch(() => {});
    else open.add(body);
    return body;
  };
  const store: AttachmentStore = {
    ...attachmentReader(lease, wrap),
    attach({ body, ...options }, call) {
      const sent = streamedBody(body);
      return lease.change("attach", call, async () => {
        const { name, contentType, maxBytes, preventOverwrite } = options;
        const request = { ...lease.address(), name, contentType, maxBytes, preventOverwrite };
        const result = await attachments().attach(request, sent, lease.transportOptions(call));
        const { attachment, noop, version } = result;
        lease.sawToken(result.fencingToken);
        if (!noop) {
          lease.stagedAttachments(version);
          lease.attached.set(attachment.name, attachment);
        }
        return { attachment: attachmentInfo(attachment), noop, version };
      });
    },
    delete: (selector, options) =>
      lease.change("delete an attachment", options, async () => {
        const request = { ...lease.address(), ...checkedSelector(selector) };
        const result = await attachments().delete(request, lease.transportOptions(options));
        const { deleted, version } = result;
        lease.sawToken(result.fencingToken);
        if (deleted) {
          lease.stagedAttachments(version);
          if (selector.name === undefined) lease.attached.clear();
          else lease.attached.delete(selector.name);
        }
        return { deleted, ...(version > 0 ? { version } : {}) };
      }),
    deleteAll: (options) =>
      lease.change("delete attachments", options, async () => {
        const result = await attachments().deleteAll(
          lease.address(),
          lease.transportOptions(options),
        );
        const { deleted, version } = result;
        lease.sawToken(result.fencingToken);
        lease.stagedAttachments(version, deleted > 0 ? 1 : 0);
        lease.attached.clear();
        return { deleted, ...(version > 0 ? { version } : {}) };
      }),
  };
  return checkCalls(store, attachmentSignatures);
}

async function* untilSessionEnds(
  source: BodyOutStream,
  lease: HeldLease,
): AsyncGenerator<Uint8Array> {
  try {
    for await (const chunk of source) {
      if (lease.over) break;
      yield chunk;
    }
  } catch (error) {
    if (!lease.over) throw error;
  }
  if (!lease.over) return;
  const message = `the session of "${lease.info.key}" was released while an attachment was read`;
  throw new SessionClosedError("session_closed", message);
}

/** @throws LockdConfigError when it selects nothing */
function checkedSelector({ id, name }: AttachmentSelector): AttachmentSelector {
  if (id?.trim() || name?.trim()) return { id, name } as AttachmentSelector;
  throw new LockdConfigError("missing_attachment", "select an attachment by its name or its id");
}

/**
 * An attachment's bytes, checked against its length and SHA-256 while they stream. On a mismatch
 * the iteration rejects with `truncated`, so a reader that reaches the end has all of it.
 */
export function verifiedBody(body: BodyOut, info: ProtocolAttachment): BodyOutStream {
  const corruptError = (what: string): LockdTransportError => {
    const message = `attachment "${info.name === "" ? info.id : info.name}" came broken: ${what}`;
    return new LockdTransportError("truncated", message, { operation: "retrieve attachment" });
  };
  async function* checked(): AsyncGenerator<Uint8Array> {
    const hash = info.sha256 === undefined ? undefined : createHash("sha256");
    let size = 0;
    for await (const chunk of body instanceof Uint8Array ? [body] : body) {
      size += chunk.byteLength;
      hash?.update(chunk);
      if (chunk.byteLength > 0) yield chunk;
    }
    if (info.size >= 0 && size !== info.size) {
      throw corruptError(`${size} of ${info.size} bytes arrived`);
    }
    if (hash !== undefined && hash.digest("hex") !== info.sha256?.toLowerCase()) {
      throw corruptError("its SHA-256 differs from that of the upload");
    }
  }
  return {
    [Symbol.asyncIterator]: checked,
    close: () => (body instanceof Uint8Array ? Promise.resolve() : body.close()),
  };
}

function attachmentInfo(info: ProtocolAttachment): AttachmentInfo {
  const { id, name, size, sha256, contentType, createdAtUnix, updatedAtUnix } = info;
  const createdAt = dateOf(createdAtUnix || undefined);
  const updatedAt = dateOf(updatedAtUnix || undefined);
  return { id, name, size, ...withoutEmpty({ sha256, contentType, createdAt, updatedAt }) };
}
