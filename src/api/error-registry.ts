/**
 * Every error code of lockd, in one place: HTTP status, exit code, whether the same request may be
 * retried, what it means and what to do next. `docs/reference/errors.md` is kept equal to this
 * table by `test/api/error-registry.test.ts`.
 */

/** Exit codes of the command line; scripts rely on them. */
export const exitCodes = {
  ok: 0,
  error: 1,
  usage: 2,
  notFound: 3,
  conflict: 4,
  wouldBlock: 5,
  leaseLost: 6,
  denied: 7,
  unavailable: 8,
  throttled: 9,
  timeout: 10,
  verifyFailed: 11,
  rejected: 12,
  interrupted: 130,
  terminated: 143,
} as const;

export type ExitCode = (typeof exitCodes)[keyof typeof exitCodes];

export interface ErrorEntry {
  /** HTTP status; 0 for errors that never travel over HTTP. */
  readonly status: number;
  readonly exit: ExitCode;
  /** True when repeating the same request unchanged can succeed. */
  readonly retryable: boolean;
  /** What it means, one line. */
  readonly meaning: string;
  /** What to do next, one line. */
  readonly next: string;
}

type ErrorTraits = Pick<ErrorEntry, "status" | "exit" | "retryable">;

/** A factory for entries with the same status and exit code; `overrides` changes these. */
function kind(status: number, exit: ExitCode, retryable = false) {
  return (meaning: string, next: string, overrides: Partial<ErrorTraits> = {}): ErrorEntry => ({
    status,
    exit,
    retryable,
    meaning,
    next,
    ...overrides,
  });
}

const rejected = kind(400, exitCodes.rejected);
const leaseLost = kind(403, exitCodes.leaseLost);
const denied = kind(403, exitCodes.denied);
const notFound = kind(404, exitCodes.notFound);
const conflict = kind(409, exitCodes.conflict);
const throttled = kind(429, exitCodes.throttled, true);
const failed = kind(500, exitCodes.error);
const unsupported = kind(501, exitCodes.error);
const unavailable = kind(503, exitCodes.unavailable, true);

/** An error that no server sends: it arises in the library or the command line. */
const local = (exit: ExitCode, meaning: string, next: string): ErrorEntry =>
  kind(0, exit)(meaning, next);
const misuse = kind(0, exitCodes.usage);
const localFailure = kind(0, exitCodes.error);
const localUnavailable = kind(0, exitCodes.unavailable);

export const errorRegistry = {
  // 400: the request itself is wrong; nothing was changed.
  invalid_body: rejected(
    "the JSON is malformed, too large or has an unknown field",
    "correct what the message names; a body is one JSON value of the documented shape",
  ),
  invalid_namespace: rejected(
    "the namespace is malformed or reserved",
    "use 1 to 128 of a-z 0-9 . _ - without a leading dot",
  ),
  invalid_key: rejected(
    "the key is malformed",
    "use up to 512 bytes of printable text with single slashes, such as users/ann@example.com",
  ),
  missing_key: rejected("no key was given", "name the key"),
  missing_params: rejected(
    "get needs a key, and either a lease or public mode",
    "add the key, or a lease id with its fencing token, or public=1",
  ),
  missing_owner: rejected("acquire needs an owner", "name an owner: a host, job or person"),
  missing_lease: rejected("no lease id was given", "acquire the key first and pass its lease id"),
  missing_txn: rejected("no transaction id was given", "pass the txn_id that acquire returned"),
  missing_fencing_token: rejected(
    "no fencing token was given",
    "pass the fencing token that acquire returned",
  ),
  invalid_fencing_token: rejected(
    "the fencing token is not a decimal integer",
    "pass the token exactly as acquire gave it",
  ),
  invalid_txn: rejected(
    "the transaction id is not an xid",
    "pass 20 characters of 0-9 a-v, the last one 0 or g, or none",
  ),
  invalid_ttl: rejected("the lease time is not positive", "ask for at least one second"),
  invalid_version: rejected("the version condition is not an integer", "pass a decimal version"),
  invalid_expected_sha256: rejected(
    "the expected checksum is not 64 hex digits",
    "pass the SHA-256 of the body as sent",
  ),
  invalid_expected_bytes: rejected(
    "the expected length is not an integer of at least 0",
    "pass the length of the body as sent",
  ),
  invalid_metadata: rejected(
    "the metadata change is malformed or empty",
    "set query_hidden to true or false",
  ),
  missing_body: rejected("the call came without a body", "send the state as the body"),
  // 403: the lease does not allow this, or no longer does.
  lease_required: leaseLost(
    "the key is not held under this lease id",
    "stop the work this lease guarded and acquire again; `get --public` needs no lease",
  ),
  lease_expired: leaseLost(
    "the lease expired before this call",
    "stop the work this lease guarded and acquire again, with a longer ttl or keepalives",
  ),
  fencing_mismatch: leaseLost(
    "the fencing token does not belong to this lease",
    "pass the token and the lease id from the same acquire",
  ),
  queue_state_keepalive_unsupported: rejected(
    "the lease of a message's state cannot be renewed separately",
    "extend the message instead",
    { status: 403, exit: exitCodes.denied },
  ),
  // 404, 405
  not_found: notFound("no such path or object", "check the spelling"),
  staged_state_missing: notFound(
    "the staged state is missing from the store",
    "roll back, then run `lockd verify store`",
  ),
  state_not_found: notFound("the key has no state", "write it first, or allow an empty state"),
  use_http: rejected(
    "the WebSocket does not carry this call, or was not opened; nothing was done",
    "make the call over HTTP",
    { status: 421 },
  ),
  unsupported_encoding: rejected(
    "the request's body is compressed in a way that the server cannot decode",
    "send it uncompressed, or with Content-Encoding gzip, deflate or br for the whole request",
    { status: 415 },
  ),
  method_not_allowed: rejected(
    "the path does not allow this method",
    "use a method listed in the Allow header",
    { status: 405 },
  ),
  // 409
  waiting: conflict(
    "the key is still held by somebody else",
    "wait longer, or see `lockd status KEY`",
    { exit: exitCodes.wouldBlock, retryable: true },
  ),
  already_exists: conflict("the key already exists", "acquire it without the create-only option"),
  version_conflict: conflict(
    "the state's version is not the expected one",
    "read it again and repeat the change",
  ),
  etag_mismatch: conflict(
    "the state's etag is not the expected one",
    "read it again and repeat the change",
  ),
  txn_mismatch: conflict(
    "the lease or its staged changes belong to another transaction",
    "pass the txn_id of the acquire that took this lease",
  ),
  expected_bytes_mismatch: conflict(
    "the body's length differs from the expected one",
    "send it again; it was damaged on the way or changed while it was read",
  ),
  expected_sha256_mismatch: conflict(
    "the body's checksum differs from the expected one",
    "send it again; it was damaged on the way or changed while it was read",
  ),
  cas_mismatch: conflict(
    "others kept changing the record, or the `meta_etag` is old",
    'try again; for a message, with its newest etag: eval "$(lockd extend --output env)"',
    { retryable: true },
  ),
  // 413, 429
  document_too_large: rejected(
    "the document is above the size limit",
    "raise json-max or store it elsewhere",
    { status: 413 },
  ),
  throttled: throttled("the server is shedding load", "wait for Retry-After and try again"),
  overloaded: throttled(
    "too many requests of this kind at once",
    "wait for Retry-After and try again",
  ),
  // 5xx
  internal_error: failed(
    "an unexpected failure inside lockd",
    "see the server's log under the correlation id and report it",
  ),
  node_passive: unavailable(
    "this server does not own the store",
    "use another endpoint or wait for Retry-After",
  ),
  shutdown_draining: unavailable(
    "the server is shutting down and grants no new leases",
    "use another endpoint or wait for Retry-After",
  ),
  state_not_published: unavailable(
    "the committed state is not readable yet",
    "try again in a moment",
  ),
  store_unavailable: unavailable(
    "the store does not respond, or the outcome is unknown",
    "try again; if it persists, run `lockd verify store`",
  ),
  store_owned: unavailable(
    "a server owns this store and cannot be reached from here",
    "name that server with --server, and its client certificate with --bundle",
    { retryable: false },
  ),
  store_full: unavailable(
    "the store has no space left for new data; nothing was changed. With EMFILE or ENFILE, the " +
      "limit on open files is reached instead: raise it, and purge nothing",
    "free space on its disk or raise its quota, or find a long queue with `lockd queue ls` and " +
      "`lockd queue purge` it; `--finished` purges the outcomes that a queue keeps",
    { status: 507 },
  ),
  store_read_only: unavailable(
    "the store cannot be written",
    "check the rights or the mount with `lockd verify store --store URL`",
    { retryable: false },
  ),
  store_failed: unavailable(
    "the store's disk has failed, or its service refuses this process",
    "check the disk or the credentials, then restart lockd",
    { retryable: false },
  ),
  store_replaced: unavailable(
    "the store's directory was deleted, moved or replaced while in use; its leases are lost",
    "restart what used it; fencing tokens may repeat unless you restore a backup",
    { retryable: false },
  ),
  store_corrupt: failed(
    "a stored record is damaged, or from a newer lockd",
    "use a newer lockd, or restore a backup into an empty store",
  ),
  // Errors of the library and the command line; no server sends them.
  usage: misuse("the command line is wrong", "see --help"),
  invalid_option: misuse("an option has an impossible value", "see the docs"),
  not_text: misuse(
    "a file, state or payload is neither UTF-8 nor UTF-16 with a byte-order mark",
    "convert it with iconv; `lockd get --type raw` and getBytes read a stored state as bytes",
  ),
  invalid_payload: misuse(
    "a payload for a typed queue has no JSON form, or does not match the queue's schema",
    "correct the field that the message names; nothing was stored",
  ),
  not_one_cluster: misuse(
    "the stores of a distributed transaction are not servers of one cluster",
    "serve each with --self and a common --join list; see `lockd tc list`",
  ),
  database_unavailable: unavailable(
    "the database does not respond, or the outcome of its commit is unknown",
    "try again when it is back; `lockd txn settle --postgres URL` finishes what waits for it",
    { status: 0 },
  ),
  database_unusable: misuse(
    "the database refuses the login, lacks a right or a setting, or is a read-only standby",
    "do what the message says; `lockd doctor --postgres URL` checks the database",
  ),
  database_mismatch: misuse(
    "the connection now leads to another database than the one that was opened",
    "point it at the first database again, or restart the program",
  ),
  sql_failed: local(
    exitCodes.rejected,
    "PostgreSQL has refused a statement of `lockd sql`, or the statement was cut off",
    "correct the statement or its values; nothing of this transaction is committed",
  ),
  server_too_old: localFailure(
    "the server is of a release that this client no longer calls, or of the Go implementation",
    "upgrade the server and restart it, standbys first; until then use the client of its release",
  ),
  invalid_store: misuse("the store URL is wrong", "see `lockd verify store --help`"),
  store_unusable: localUnavailable(
    "the store cannot be opened",
    "if the cause is not clear, run `lockd verify store --store URL`",
  ),
  store_version_unknown: localUnavailable(
    "the store was written by a newer lockd",
    "use that version; nothing was changed",
  ),
  node_too_old: localFailure("this Node.js is too old", "install Node.js 26 or newer"),
  listen_failed: localUnavailable(
    "the server cannot listen on an address",
    "choose another --listen, or stop what uses the address",
  ),
  dev_failed: localUnavailable(
    "a process of `lockd dev --islands` ended before it was ready",
    "remove the cause that the message names, and try again",
  ),
  transport: localUnavailable(
    "no endpoint gave a usable response",
    "check that the server runs and the address is right",
  ),
  tls_fatal: local(
    exitCodes.denied,
    "TLS refused the connection",
    "fix the cause before you try again: a server blocks an address after a few failed handshakes",
  ),
  truncated: localUnavailable("the response was truncated", "try again"),
  protocol: localFailure("the response does not follow the lockd protocol", "check the endpoint"),
  timeout: local(
    exitCodes.timeout,
    "the call timed out",
    "run `lockd doctor`, or raise --timeout, or --wait-timeout and --for of `lockd watch`",
  ),
  acquire_timeout: local(
    exitCodes.wouldBlock,
    "the key was held for the whole wait",
    "wait longer, or see `lockd status KEY`",
  ),
  already_held: local(
    exitCodes.wouldBlock,
    "this command already runs under a lease of this key",
    "use the existing lease, or take another key",
  ),
  session_closed: localFailure("the session was released", "acquire again"),
  server_draining: localUnavailable(
    "the server of this session is shutting down",
    "finish or roll back the work, and release the lease",
  ),
  output_failed: localFailure(
    "standard output could not be written",
    "free space at the destination; the command itself took effect",
  ),
  already_there: local(exitCodes.conflict, "the target file exists", "pass --force to replace it"),
  file_unwritable: localFailure(
    "a file cannot be written",
    "check its path, its permissions and the space left",
  ),
  file_busy: localUnavailable(
    "another process is changing the same file",
    "try again; if it persists, resume or end the process that holds the lock",
  ),
  verify_failed: local(
    exitCodes.verifyFailed,
    "a check of the store failed",
    "fix what the failing check reports",
  ),
  command_not_started: local(
    127 as ExitCode,
    "the command of `lockd run` was not found",
    "check its name and the PATH",
  ),
  command_not_executable: local(
    126 as ExitCode,
    "the command of `lockd run` exists but cannot be executed",
    "check its permissions and its first line",
  ),
  self_fenced: local(
    exitCodes.leaseLost,
    "the lease could not be renewed in time and the command was stopped",
    "see the log for why renewals failed; raise --ttl if the store is slow",
  ),
  internal: localFailure("an unexpected failure", "please report it"),
  // Backup and restore.
  backup_damaged: rejected(
    "the backup is damaged, or was cut off",
    "take another copy of it, or an older backup",
  ),
  backup_version_unknown: rejected(
    "the backup was written by a newer lockd",
    "restore it with that version",
  ),
  store_not_empty: conflict(
    "a restore needs an empty store",
    "name an empty directory or bucket with --store, or start a server on one; it has other " +
      "locks, so move every user of the old store there",
  ),
  restore_unfinished: unavailable(
    "the store is being restored, or its restore was interrupted",
    "wait for it to finish; if it was interrupted, run `lockd restore` again",
  ),
  // Mutations, attachments, queries, namespaces and the index.
  invalid_mutations: rejected(
    "a mutation expression does not parse, or reads a local file",
    "fix the expression at the position named; file values only work locally",
  ),
  invalid_lql: misuse(
    "the LQL text does not parse",
    "fix it at the position named; see docs/reference/lql.md",
  ),
  invalid_document: misuse(
    "the input is not one JSON object",
    "give one JSON object, or nothing for an empty one",
  ),
  context_canceled: unavailable(
    "the caller disconnected before the change; nothing was changed",
    "send it again",
    { status: 408, exit: exitCodes.timeout },
  ),
  missing_attachment: rejected(
    "the attachment is not named",
    "give the name, or the id where one attachment is read or deleted",
  ),
  invalid_attachment: rejected(
    "the attachment's name or content type is not allowed",
    "use a name of at most 1024 bytes of UTF-8 and a content type of at most 255 ASCII characters",
  ),
  invalid_max_bytes: rejected(
    "max_bytes is not an integer of at least 0",
    "pass a decimal number of bytes; 0 means no limit",
  ),
  attachment_not_found: notFound(
    "the key has no such attachment",
    "list the attachments; staged ones are visible to the holder only",
  ),
  attachment_too_large: rejected(
    "the attachment is above its limit; nothing was staged",
    "raise max_bytes, or pass 0 for no limit",
    { status: 413 },
  ),
  too_many_attachments: rejected(
    "the key has too many attachments",
    "delete some, or spread them over several keys",
  ),
  invalid_selector: rejected(
    "the selector does not parse or has an invalid field",
    "fix it at the position named; see docs/reference/lql.md for the forms",
  ),
  invalid_cursor: rejected(
    "the cursor is damaged or from another engine",
    "start again without a cursor, or name the engine that gave it",
  ),
  invalid_fields: rejected("fields is not a JSON object", "leave it out; it has no effect yet"),
  invalid_engine: rejected("the query engine is unknown", "use auto, index or scan"),
  invalid_return: rejected("the return mode is unknown", "use keys or documents"),
  invalid_refresh: rejected("the refresh mode is unknown", "use wait_for or leave it out"),
  query_engine_unavailable: rejected(
    "the namespace does not allow this query engine, or there is none",
    "see `lockd namespace get`; use --engine auto or allow a fallback",
  ),
  query_disabled: unsupported("this server does not run queries", "use a server that does"),
  invalid_mode: rejected("the flush mode is unknown", "use wait or async"),
  index_flush_busy: conflict(
    "too many namespaces are being flushed",
    "try again when one is done, or use mode wait",
  ),
  index_unavailable: unsupported("the store has no index", "use the scan engine"),
  invalid_namespace_request: rejected(
    "the namespace configuration has nothing to change or an unknown value",
    'send {"query":{"preferred_engine":"index"|"scan","fallback_engine":"none"|"scan"}} ' +
      'or {"keys":"exact"} or {"retention_seconds":2592000}',
  ),
  namespace_config_conflict: conflict(
    "the namespace configuration's etag is not the expected one",
    "read it again and repeat the change",
  ),
  namespace_keys_in_use: conflict(
    "making the namespace exact would change what an existing key means",
    "make a new namespace exact before its first key, and move the states there",
  ),
  namespace_config_unavailable: unsupported(
    "this server does not store namespace configurations",
    "use a server that does",
  ),
  // Overviews and change streams.
  invalid_observation: rejected(
    "these options of a watch or overview cannot be combined",
    "see `lockd help watch` and docs/guides/watching.md for what can be combined",
  ),
  // `lockd fence check`; no server sends these.
  fencing_token_stale: local(
    exitCodes.leaseLost,
    "somebody else has acquired the key since: the fence file has seen a newer token",
    "stop the work this lease guarded; acquire again for a new token",
  ),
  fence_key_mismatch: local(
    exitCodes.conflict,
    "the fence file has seen tokens of another key",
    "use one key for one file, or delete the fence file if the key was changed on purpose",
  ),
  fence_unusable: localUnavailable(
    "the fence file could not be read or written; nothing was changed",
    "check path, permissions and space, and that it is not a network file system",
  ),
  // Queues.
  missing_queue: rejected("no queue was given", "name the queue"),
  invalid_queue: rejected(
    "the queue name is malformed",
    "use 1 to 128 of a-z 0-9 . _ - not only dots",
  ),
  invalid_queue_key: rejected(
    "the message id is malformed",
    "pass the message_id exactly as the delivery gave it",
  ),
  missing_fields: rejected(
    "a field that identifies the delivery is missing",
    "pass queue, message_id, lease_id and meta_etag as the delivery gave them",
  ),
  invalid_content_type: rejected(
    "the body of enqueue is neither JSON nor multipart",
    'send application/json, or multipart/related with the parts "meta" and "payload"',
  ),
  multipart_error: rejected(
    "the multipart body has no boundary, is malformed or truncated, or its data would be skipped",
    "send whole parts with CRLF delimiters, and the data in the part named payload",
  ),
  invalid_nack_intent: rejected(
    "the nack intent is unknown",
    "use failure, defer, permanent or unseen",
  ),
  invalid_nack_last_error: rejected(
    "a deferred message takes no last_error",
    "leave last_error out, or use the intent failure",
  ),
  queue_message_lease_mismatch: leaseLost(
    "the caller does not hold this message's lease (any more)",
    "stop working on it: it was or will be delivered again",
    { status: 409 },
  ),
  lease_conflict: conflict(
    "the message's lease changed while it was extended",
    "extend again with the newest meta_etag",
  ),
  queue_busy: unavailable(
    "too many consumers are waiting on this server",
    "try again, use another server, or raise queue-max-consumers",
  ),
  queue_disabled: unsupported("this server has no queues", "use a server that does"),
  invalid_queue_option: rejected(
    "an option of the message or queue is out of range",
    "correct the option that the error names; docs/reference/limits.md has the bounds",
  ),
  invalid_schedule: rejected(
    "the name, cron expression, time zone, payload or an option of a schedule is wrong",
    "see docs/reference/queues.md for cron expressions and time zones",
  ),
  schedule_not_found: notFound("there is no such schedule", "list them with `lockd schedule ls`"),
  message_settled: localFailure(
    "the message was already settled another way",
    "settle each message once",
  ),
  message_not_found: notFound(
    "there is no such message or dead letter",
    "try `lockd queue show --finished`, `lockd queue peek QUEUE` or `lockd queue dlq ls QUEUE`",
  ),
  unique_key_taken: local(
    exitCodes.conflict,
    "a dead letter was not redriven, because a message with its unique key waits or runs",
    "redrive it when that message is done, or delete it with `lockd queue dlq purge`",
  ),
  outcome_not_found: notFound(
    "the job is not in its queue, and has left no outcome",
    "check the id; `lockd queue set QUEUE --keep 24h` keeps the outcomes of later jobs",
  ),
  job_dead: localFailure(
    "the job that was waited for has become a dead letter",
    "see `lockd queue dlq show QUEUE MESSAGE`; `lockd queue dlq redrive` runs it again",
  ),
  job_cancelled: local(
    exitCodes.conflict,
    "the job that was waited for was cancelled or purged",
    "enqueue it again if it is still needed",
  ),
  // Transactions and their coordinators.
  missing_txn_id: rejected("no transaction id was given", "pass the txn_id of the transaction"),
  invalid_txn_id: rejected(
    "the transaction id is not an xid",
    "pass 20 characters of 0-9 a-v, the last one 0 or g",
  ),
  invalid_state: rejected(
    "the requested state of the transaction is unknown",
    "use pending, commit or rollback",
  ),
  invalid_backend_hash: rejected(
    "a backend hash is blank, too long or not plain ASCII",
    "omit it for this store, or pass another store's hash",
  ),
  invalid_idempotency_key: rejected(
    "the idempotency key is too short, too long or not plain ASCII",
    "use 16 to 128 visible ASCII characters that nobody can guess",
  ),
  idempotency_conflict: conflict(
    "the idempotency key was used before, for another request or a released lease",
    "use a new idempotency key for a new request",
  ),
  txn_not_found: notFound(
    "the transaction is unknown",
    "check the id; outcomes are deleted after the retention time, and the id of a single lease " +
      "has no record: see `lockd status KEY`",
  ),
  txn_pending: conflict(
    "the transaction is not decided yet",
    "decide it, or wait until it expires",
    { retryable: true },
  ),
  txn_conflict: conflict(
    "the transaction is decided already, or cannot be joined here",
    "see `lockd txn explain ID`; start a new transaction",
  ),
  txn_prepared: conflict(
    "the transaction is prepared, and only its database can decide it",
    "wait for the program that began it, or run `lockd txn settle --postgres URL`",
  ),
  txn_backend_mismatch: conflict(
    "the request is for another store",
    "send it to a server of the store it names",
  ),
  tc_term_required: rejected(
    "the transaction was decided under a coordinator term, and the request has none",
    "decide through the coordinator",
  ),
  tc_term_stale: conflict("the term is older than one already seen", "ask the current leader"),
  tc_not_leader: conflict(
    "this server is not the leader, or cannot reach it",
    "ask the leader named in the response; if that is down, try again when another is elected",
    { exit: exitCodes.unavailable },
  ),
  tc_unavailable: unavailable(
    "no coordinator is reachable; the outcome is unknown",
    "send the same request again",
  ),
  txn_coordinator_unavailable: unavailable(
    "the coordinator of this server could not be set up",
    "see the server's log",
  ),
  txn_fanout_failed: unavailable(
    "decided, but not yet applied in every store",
    "the outcome is final; `lockd txn explain ID` shows what is missing",
    { status: 502 },
  ),
  backend_hash_unavailable: unavailable(
    "this server cannot identify its own store",
    "check the store",
  ),
  tc_not_configured: localUnavailable(
    "the server is not part of a cluster",
    "start it with `lockd serve --self URL`",
  ),
  tc_not_joined: localUnavailable(
    "the island has not joined the cluster",
    "fix the cause, and repeat `lockd tc join`",
  ),
  tc_outcomes_needed: local(
    exitCodes.conflict,
    "no surviving store knows the outcome of some transactions",
    "give each one with --commit ID or --rollback ID, or all with --rest",
  ),
  tc_voters_changed: conflict(
    "the store does not vote under this id or in this epoch",
    "retry; servers adopt the newer configuration by themselves",
  ),
  tc_voters_present: conflict(
    "a majority of the voters still responds",
    "use `lockd tc vote` or `lockd tc remove`",
  ),
  invalid_voters: rejected(
    "the voters are an even number, an unknown island, or a store that does not open",
    "see `lockd tc list` for the islands, the witnesses and their roles",
  ),
  tc_forward_failed: unavailable(
    "the leader's response could not be understood",
    "send the same request again",
    { status: 502 },
  ),

  // Membership, election and registry.
  tc_lease_active: conflict(
    "another server holds the leader's lease",
    "ask the leader named in the response",
  ),
  tc_cluster_identity_missing: denied(
    "the caller has no server certificate with a node id",
    "use mTLS and a bundle from `lockd auth new server`",
  ),
  tc_cluster_unavailable: unavailable(
    "not all members could be notified that this server leaves",
    "see `lockd tc list`, and repeat it when all are reachable",
  ),
  tc_rm_unavailable: unavailable(
    "the registry could not be stored",
    "check the store, and send the request again",
  ),
  tc_rm_replication_failed: unavailable(
    "a member did not accept the registration, so it was not made on any",
    "repeat it when that member is back, or its membership has ended",
    { status: 502 },
  ),
  missing_self_endpoint: rejected("the announcement names no endpoint", "pass self_endpoint"),
  invalid_self_endpoint: rejected(
    "the announced endpoint is not a plain http(s) URL",
    "pass the server's --self",
  ),
  missing_backend_hash: rejected("the request names no backend", "pass backend_hash"),
  missing_endpoint: rejected("the registration names no endpoint", "pass endpoint"),
  invalid_endpoint: rejected(
    "the endpoint is not a plain http(s) URL",
    "pass a URL with a host, and without user, query or fragment",
  ),
  missing_candidate_id: rejected("the request names no candidate", "pass candidate_id"),
  missing_candidate_endpoint: rejected("the candidate has no endpoint", "pass candidate_endpoint"),
  missing_leader_id: rejected("the request names no leader", "pass leader_id"),
  invalid_term: rejected("the term is missing or out of range", "pass a positive integer"),

  // Requests that HTTP itself refuses, before any endpoint has seen them.
  malformed_request: rejected(
    "the request is malformed or incomplete HTTP",
    "check method, request line, headers, length and chunks as they were sent",
  ),
  origin_forbidden: denied(
    "a browser sent this for a page of another origin",
    "serve page and server under one origin, with a proxy in front of both",
  ),
  request_timeout: unavailable(
    "the request did not arrive completely in time",
    "send it again without long pauses, or raise the server's --body-idle-timeout",
    { status: 408 },
  ),
  chunk_extensions_too_large: rejected(
    "the extensions of a chunked body are too long",
    "send chunks without extensions",
    { status: 413 },
  ),
  expectation_failed: rejected(
    "the Expect header asks for something unknown",
    "send 100-continue or no Expect header",
    { status: 417 },
  ),
  headers_too_large: rejected(
    "the request's headers are longer than 1 MiB",
    "send fewer or shorter headers",
    { status: 431 },
  ),

  // Certificates and encryption.
  namespace_forbidden: denied(
    "the client's certificate does not allow this in this namespace",
    "use a bundle that does: `lockd auth new client -n NAMESPACE=rw`, or for all namespaces " +
      "`--read-all`, `--write-all` or `--rw-all`",
  ),
  invalid_namespace_claims: denied(
    "the client's certificate has a malformed claim",
    "issue a new one with `lockd auth new client`",
  ),
  tc_forbidden: denied(
    "the server does not trust this certificate to coordinate transactions",
    "get one with `lockd tc invite --client NAME --coordinator --rw-all` (`--rw-all` is " +
      "needed to change the cluster or force an outcome); in a cluster that is set up by hand, " +
      "trust its CA with `lockd tc trust add`, or serve with --tc-allow-default-ca",
  ),
  invitation_invalid: denied(
    "the token has expired, is unknown to the server, or is for another island",
    "get a new token with `lockd tc invite` on the machine that has ca.pem",
  ),
  invitation_used: conflict(
    "the token has been used; each works once",
    "get a new token with `lockd tc invite` on the machine that has ca.pem",
  ),
  enrolment_refused: conflict(
    "the server cannot issue these certificates",
    "fix the cause and try again; a token stays valid until it expires",
  ),
  invalid_bundle: misuse(
    "a certificate bundle is missing, unreadable or incomplete",
    "look at it with `lockd auth inspect`, or get a new one from whoever issued it",
  ),
  no_client_bundle: local(
    exitCodes.denied,
    "there is no usable client bundle for this server",
    "name one with --bundle, or get one with `lockd tc invite --client` and `lockd connect`",
  ),
  store_encrypted: rejected(
    "the store or backup is encrypted, and its key was not found",
    "name its key with --storage-key-file (a key file or ca.pem), or a server bundle with --bundle",
    { exit: exitCodes.usage },
  ),
  encrypt_unfinished: localUnavailable(
    "the store is being encrypted, or that was interrupted",
    "wait for `lockd encrypt`, or run it again",
  ),
} as const satisfies Record<string, ErrorEntry>;

export type ErrorCode = keyof typeof errorRegistry;

/** The entry of a code; undefined for codes this version does not know (a newer server's). */
export function errorEntry(code: string): ErrorEntry | undefined {
  return Object.hasOwn(errorRegistry, code) ? errorRegistry[code as ErrorCode] : undefined;
}
