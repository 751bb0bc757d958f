/** The backup and restore calls. Both stream bytes of any length. */

import { allNamespaces } from "../access.ts";
import type { BackupCounts, BackupRequest, Backups, RestoreResult } from "../backups.ts";
import * as is from "./fields.ts";
import type { AnyOperation, Operation } from "./operation.ts";

const counts: is.Fields<BackupCounts> = {
  keys: is.count,
  messages: is.count,
  deadLetters: is.count,
  bodies: is.count,
  bodyBytes: is.count,
  damaged: is.texts,
  undecided: is.texts,
};

const save: Operation<BackupRequest, Record<never, never>> = {
  name: "x.backup",
  verb: "backup",
  path: "/v1/x/backup",
  administrative: true,
  responseType: "application/octet-stream",
  method: "GET",
  methods: ["GET"],
  access: ({ namespaces = [] }) =>
    namespaces.length === 0
      ? [{ access: "read", namespace: allNamespaces }]
      : namespaces.map((namespace) => ({ access: "read", namespace })),
  changes: false,
  request: { namespaces: is.optionalTexts },
  response: {},
};

const restore: Operation<Record<never, never>, RestoreResult> = {
  name: "x.restore",
  verb: "restore",
  path: "/v1/x/restore",
  administrative: true,
  requestType: "application/octet-stream",
  methods: ["POST"],
  access: () => [{ access: "write", namespace: allNamespaces }],
  changes: true,
  timeout: "long",
  repeatable: () => false,
  request: {},
  response: { ...counts, createdAtMs: { ...is.milliseconds, wire: "created_at_unix_ms" } },
};

export const backupCalls = {
  /** The response body is the backup file. */
  save,
  /** The request body is the backup file. */
  restore,
} satisfies Record<keyof Backups, AnyOperation>;
