/** The attachment calls. Uploads and downloads are raw bytes, the rest is JSON. */
import type * as api from "../attachments.ts";
import * as is from "./fields.ts";
import { fencingToken, lease, optionalLease, readAccess } from "./keys.ts";
import { type AnyOperation, type Operation, plainOperations } from "./operation.ts";

export const attachmentInfo: is.Fields<api.AttachmentInfo> = {
  id: is.text,
  name: is.text,
  size: is.count,
  sha256: { ...is.optionalText, wire: "plaintext_sha256" },
  contentType: { ...is.textOr(""), omitEmpty: true },
  createdAtUnix: { ...is.count, omitEmpty: true },
  updatedAtUnix: { ...is.count, omitEmpty: true },
};

const selector: is.Fields<api.AttachmentSelector> = { id: is.textInQuery, name: is.textInQuery };

const listing: is.Fields<api.ListAttachmentsRequest> = {
  ...optionalLease,
  public: is.optionalFlag,
};

const version = { ...is.count, omitEmpty: true, orHeader: "X-Key-Version" } as const;

/** Common to the calls that change attachments. */
const changing = {
  access: "write",
  load: "lock",
  changes: true,
  stages: true,
  noNewline: true,
} as const;

const plainCalls = plainOperations("attachments", {
  list: {
    name: "attachments",
    verb: "list attachments",
    path: "/v1/attachments",
    method: "GET",
    methods: ["GET"],
    access: readAccess,
    load: "lock",
    changes: false,
    noNewline: true,
    // Room for 1000 names of 1 KiB with every byte escaped.
    responseBytesMax: 16 * 1024 * 1024,
    request: listing,
    response: { namespace: is.text, key: is.text, attachments: is.listOf(attachmentInfo) },
  },

  delete: {
    ...changing,
    name: "attachment",
    verb: "delete attachment",
    path: "/v1/attachment",
    method: "DELETE",
    methods: ["DELETE"],
    request: { ...lease, ...selector },
    response: { fencingToken, deleted: is.flag, version },
  },

  deleteAll: {
    ...changing,
    name: "attachments",
    verb: "delete attachments",
    path: "/v1/attachments",
    method: "DELETE",
    methods: ["DELETE"],
    request: lease,
    response: { fencingToken, deleted: is.integer, version },
  },
});

const attach: Operation<api.AttachRequest, api.AttachResult> = {
  ...changing,
  name: "attachments",
  verb: "attach",
  requestType: "application/octet-stream",
  path: "/v1/attachments",
  methods: ["POST"],
  timeout: "full",
  request: {
    ...lease,
    name: is.required(is.textInQuery),
    contentType: is.textInQuery,
    maxBytes: { kind: "decimal", inQuery: true },
    preventOverwrite: { kind: "boolean", inQuery: true },
  },
  response: {
    attachment: { ...is.objectOf(attachmentInfo), required: true },
    noop: { ...is.flag, omitEmpty: true },
    version,
    fencingToken,
  },
};

const retrieve: Operation<api.RetrieveAttachmentRequest, api.AttachmentInfo> = {
  name: "attachment",
  verb: "retrieve attachment",
  responseType: "application/octet-stream",
  path: "/v1/attachment",
  method: "GET",
  methods: ["GET"],
  access: readAccess,
  load: "lock",
  changes: false,
  request: { ...listing, ...selector },
  response: {
    id: { ...is.text, header: "X-Attachment-ID" },
    name: { ...is.text, header: "X-Attachment-Name" },
    size: { ...is.count, header: "X-Attachment-Size" },
    sha256: is.inHeader("X-Attachment-SHA256"),
    contentType: { ...is.text, header: "Content-Type" },
    createdAtUnix: { ...is.count, header: "X-Attachment-Created-At" },
    updatedAtUnix: { ...is.count, header: "X-Attachment-Updated-At" },
  },
};

export const attachmentCalls = {
  list: plainCalls.list,
  /** The body is the attachment. */
  attach,
  deleteAll: plainCalls.deleteAll,
  /** The response body is the attachment. */
  retrieve,
  delete: plainCalls.delete,
} satisfies Record<keyof api.Attachments, AnyOperation>;
