/** Which exit codes a command has, and what they mean there. */

import { meaningsByCode } from "../error-docs.ts";

/** Every command. */
const always = [0, 1, 2];

/** Added for commands that use a store or a server, which is all but `offline`. */
const online = [7, 8, 9, 10, 12];

/** Pages and commands that use neither. */
const offline = new Set([
  "edit",
  "version",
  "config",
  "context",
  "completion",
  "txn:begin",
  "fence",
  "sql",
  "auth",
  "tc:ca-export",
  "tc:invite",
  "tc:trust:add",
  "tc:trust:list",
  "tc:trust:remove",
]);

const busy = "somebody else holds the key, and the wait is over";
const leaseGone = "the lease is gone; nothing was changed";
const condition = "`--if-version` or `--if-etag` does not hold";
const notThisDelivery = "this delivery is over: the message may belong to another consumer";
const fileExists = "the file exists; `--force` replaces it";
const interrupted = { 130: "interrupted by SIGINT", 143: "ended by SIGTERM" } as const;

/** `lockd check` always exits with the codes of a monitoring plugin. */
const monitoringCodes = [
  { code: 0, meaning: "OK" },
  { code: 1, meaning: "WARNING" },
  { code: 2, meaning: "CRITICAL" },
  { code: 3, meaning: "UNKNOWN: the probe itself could not be made, or a flag or value is wrong" },
];

type Notes = Readonly<Record<number, string>>;

/** Additional exit codes, and more specific meanings, by command. */
const notesByCommand: Readonly<Record<string, Notes>> = {
  acquire: {
    4: "`--if-not-exists` and the key exists, or the transaction is decided or has lost changes",
    5: busy,
    ...interrupted,
  },
  keepalive: { 6: "the lease is gone: stop what it guarded", ...interrupted },
  release: { 4: "what was staged cannot be committed any more", 6: "the staged changes are lost" },
  run: {
    0: "the command ended with 0 or was skipped; otherwise its own code, 128 + n after signal n",
    5: `${busy}; \`-E\` chooses another code`,
    6: "the lease was lost and the command stopped",
    8: "the store or the database is not available, or the outcome of the commit is unknown",
    12: "a request was rejected, or `lockd sql` failed although the command ended with 0",
    124: "the command reached `--limit` and was stopped",
    126: "the command cannot be executed",
    127: "the command does not exist",
    ...interrupted,
  },
  sql: {
    2: "no `--postgres` around it, a statement such as `COMMIT`, a missing right, or a wrong flag",
    4: "a serialization failure or a deadlock, or the transaction has ended",
    8: "the database is not available",
    12: "PostgreSQL has refused the statement",
  },
  get: { 3: "`--require` and there is no state", 6: "the lease is gone" },
  update: { 4: condition, 6: leaseGone },
  mutate: { 4: condition, 6: leaseGone },
  set: { 4: "somebody changed the state meanwhile", 6: leaseGone },
  remove: { 4: condition, 6: leaseGone },
  "attachments:get": { 3: "there is no such attachment", 6: "the lease is gone" },
  "attachments:list": { 6: "the lease is gone" },
  "attachments:put": { 6: leaseGone },
  "attachments:delete": { 6: leaseGone },
  "attachments:delete-all": { 6: leaseGone },
  dequeue: { 5: "there is no message, and the wait is over", ...interrupted },
  ack: { 3: "there is no such message", 6: notThisDelivery },
  nack: { 3: "there is no such message", 4: "the record changed meanwhile", 6: notThisDelivery },
  extend: { 3: "there is no such message", 4: "the record changed meanwhile", 6: notThisDelivery },
  work: {
    0: "stopped by a signal or an empty queue, and no command had to be killed",
    126: "the command cannot be executed",
    127: "the command does not exist",
    130: "ended by SIGINT while commands still ran",
    143: "ended by SIGTERM while commands still ran",
  },
  backup: {
    1: "the file was written, but lacks records or bodies that were unreadable; or another failure",
    3: "there is no store, a named namespace is empty, or `--fail-if-empty` found nothing",
    4: "the file exists, and there is no `--force`",
    ...interrupted,
  },
  restore: {
    1: "the store was restored, but the backup lacked records or large bodies; or another failure",
    4: "the store has data",
    12: "the backup is damaged, incomplete or from a newer lockd",
    ...interrupted,
  },
  subscribe: interrupted,
  watch: { 10: "`--for` or `--wait-timeout` is over", ...interrupted },
  top: interrupted,
  mcp: { 0: "its input has ended, or a signal has stopped it" },
  tui: { 2: "no terminal (without `--once`), or a wrong flag or value", ...interrupted },
  serve: { 0: "ended by SIGTERM or SIGINT after draining", 8: "the store cannot be served" },
  ...Object.fromEntries(
    ["ca", "server", "client", "tcclient", "storage-key"].map((kind) => [
      `auth:new:${kind}`,
      { 4: fileExists },
    ]),
  ),
  "auth:revoke": {
    1: "not every server bundle could be changed; or another failure",
    4: fileExists,
  },
  "auth:verify": { 11: "a bundle would not work" },
  "auth:export-storage-key": { 4: fileExists },
  connect: { 4: "the token has been used", 7: "the token has expired, or is another server's" },
  "tc:init": { 0: "ended by SIGTERM or SIGINT after draining; with `--no-serve`, prepared" },
  "tc:join": {
    4: "the token has been used",
    7: "the token has expired, or a certificate is refused",
    8: "the island has not joined, or a server does not respond",
  },
  "tc:leader": { 8: "there is no leader at the moment" },
  "tc:leave": { 4: "the island still takes part in transactions; repeat the command" },
  "tc:recover": { 4: "a majority still responds, or transactions in doubt need an outcome" },
  "txn:resolve": { 4: "the outcome was the other one, or can still be decided" },
  "txn:settle": {
    0: "nothing waits for this store any more; with `--watch`, ended by SIGINT or SIGTERM",
    8:
      "a transaction or message still waits, nobody forwards the messages for another store, " +
      "or the store or the database is not available",
  },
  "tc:trust:remove": { 3: "there is no such entry" },
  encrypt: interrupted,
  "config:gen": { 4: fileExists },
  "namespace:set:keys": { 4: "the namespace has a key whose meaning would change" },
  "namespace:set:query": { 4: "`--if-match` does not hold" },
  "index:flush": { 4: "too many flushes are running" },
  "queue:show": { 3: "there is no such message" },
  "queue:wait": {
    1: "the job is dead",
    3: "the job is gone without an outcome",
    4: "the job was cancelled",
    10: "the job has not finished in time",
    ...interrupted,
  },
  "queue:cancel": {
    3: "there is no such message",
    4: "the message's transaction is committed, prepared or in doubt",
  },
  "queue:retry": { 3: "there is no such message, or it is a dead letter" },
  "queue:dlq:show": { 3: "there is no such dead letter" },
  "queue:dlq:redrive": { 4: "a dead letter was skipped, because its unique key is taken" },
  "txn:commit": { 4: "the transaction was already decided the other way" },
  "txn:rollback": { 4: "the transaction was already decided the other way" },
  "txn:prepare": { 4: "the transaction is decided already" },
  "txn:explain": { 3: "no such transaction is recorded" },
  "txn:replay": { 3: "no such transaction is recorded" },
  doctor: { 1: "a check failed; with `--strict`, also a warning" },
  "fence:check": {
    4: "the fence file has seen tokens of another key",
    6: "a newer token was seen: the content stays as it is",
    8: "the fence file could not be read or written; nothing was changed",
  },
  "verify:store": { 11: "a check failed" },
};

/** A command's exit codes with their meanings, ascending: the common ones plus its own. */
export function exitNotes(id: string): { readonly code: number; readonly meaning: string }[] {
  if (id.startsWith("check:")) return monitoringCodes;
  const own = notesByCommand[id] ?? {};
  const isOffline = offline.has(id) || offline.has(id.split(":")[0] ?? "");
  const common = isOffline ? always : [...always, ...online];
  const codes = new Set([...common, ...Object.keys(own).map(Number)]);
  return [...codes]
    .sort((one, other) => one - other)
    .map((code) => ({ code, meaning: own[code] ?? meaningsByCode[code] ?? "" }));
}
