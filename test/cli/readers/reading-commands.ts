/** Every command of the program: how to make it read the records, or why it reads none. */
import type { Records } from "./every-record.ts";

export interface Reader {
  /** The arguments of each run. */
  readonly runs: (records: Records) => readonly (readonly string[])[];
  /** Exit codes beside 0 that report a state, such as a key without one. */
  readonly codes?: readonly number[];
  /** Its output is a stored body, in any format. */
  readonly isRaw?: boolean;
  /** It prints one JSON value a line, in some runs also without `--json`. */
  readonly hasLines?: boolean;
  /** It needs the one or the other. */
  readonly only?: "server" | "store";
}

const once = (...words: string[]): Reader => ({ runs: () => [words] });

function eachKey(...words: string[]): Reader {
  return { runs: ({ keys }) => keys.map(({ namespace, key }) => [key, "-n", namespace, ...words]) };
}

function eachNamespace(...variants: string[][]): Reader {
  return {
    runs: ({ namespaces }) =>
      namespaces.flatMap((name) => variants.map((words) => ["-n", name, ...words])),
  };
}

function eachQueue(...words: string[]): Reader {
  return { runs: ({ queues }) => queues.map((queue) => [queue, ...words]) };
}

function eachTransaction(...words: string[]): Reader {
  return { runs: ({ transactions }) => transactions.map((txnId) => [txnId, ...words]) };
}

function eachMessage(list: "messages" | "letters"): Reader {
  return { runs: (records) => records[list].map(({ queue, messageId }) => [queue, messageId]) };
}

/** A prepared or decided transaction refuses some changes. */
const conflict = 4;

/** WARNING and CRITICAL. */
const alarms = [1, 2];

/** A dry run reads too. */
export const readers: Readonly<Record<string, Reader>> = {
  // First, because other reads may roll the overdue transaction back.
  "txn:list": { runs: () => [[], ["--in-doubt"]] },
  "txn:explain": eachTransaction(),
  top: once("--once", "--limit", "200"),
  tui: once("--once"),
  "check:txn": { ...once(), codes: alarms },
  "txn:commit": { ...eachTransaction("--dry-run"), codes: [conflict] },
  "txn:rollback": { ...eachTransaction("--dry-run"), codes: [conflict] },
  "queue:peek": eachQueue(),
  "queue:show": eachMessage("messages"),
  "queue:wait": {
    runs: ({ finished, letters }) =>
      [...finished, ...letters].map(({ queue, messageId }) => [queue, messageId]),
    // Dead, and cancelled.
    codes: [1, conflict],
  },
  "queue:ls": { runs: () => [[], ["-n", "default"]] },
  "queue:purge": eachQueue("--dry-run"),
  "queue:dlq:ls": eachQueue(),
  "queue:dlq:show": eachMessage("letters"),
  "queue:dlq:purge": once("dead", "--all", "--dry-run"),
  "queue:dlq:redrive": once("dead", "--all", "--dry-run"),
  stats: eachQueue(),
  "schedule:ls": eachNamespace([]),
  status: eachKey(),
  describe: eachKey(),
  get: eachKey("--public"),
  release: { ...eachKey("--force", "--dry-run"), codes: [conflict] },
  "attachments:list": eachKey("--public"),
  "attachments:get": {
    runs: ({ attachments }) =>
      attachments.map(({ namespace, key, name }) => [
        key,
        "-n",
        namespace,
        "--public",
        "--name",
        name,
      ]),
    isRaw: true,
  },
  ls: eachNamespace([], ["a"]),
  query: {
    ...eachNamespace(["", "-o", "text"], ["", "--documents"], ["", "--documents", "--rows"]),
    hasLines: true,
  },
  "namespace:get": eachNamespace([]),
  watch: {
    ...eachNamespace(["--prefix", "a", "--from-version", "0", "--count", "1", "--for", "20s"]),
    hasLines: true,
  },
  "check:key": { ...eachKey(), codes: alarms },
  "check:queue": { ...eachQueue(), codes: alarms },
  "check:server": once(),
  "tc:list": { ...once(), only: "server" },
  backup: { runs: () => [["every.backup", "--force"]] },
  doctor: once(),
  "verify:store": { ...once(), only: "store" },
};

const changing = `
  ack acquire attachments:delete attachments:delete-all attachments:put bench dequeue encrypt
  enqueue extend index:flush index:rebuild keepalive mcp mutate nack namespace:set:keys
  namespace:set:query namespace:set:retention queue:cancel queue:pause queue:resume queue:set
  queue:retry remove restore run schedule:add schedule:rm schedule:run
  serve set subscribe tc:announce tc:init tc:invite tc:join tc:leave
  tc:recover tc:remove tc:vote txn:begin txn:prepare txn:replay txn:resolve txn:settle update work`;

const withoutStore = `
  auth:clients auth:export-storage-key auth:inspect auth:new:ca auth:new:client auth:new:server
  auth:new:storage-key auth:new:tcclient auth:revoke auth:verify completion config:gen config:show
  connect context:add context:list context:remove context:set context:show context:use dev edit
  fence:check sql tc:ca-export tc:trust:add tc:trust:list tc:trust:remove version`;

/** They ask a cluster, whose votes are no records of a user. */
const ofClusters = "check:islands tc:leader";

export const otherCommands: readonly string[] = [changing, withoutStore, ofClusters].flatMap(
  (text) => text.trim().split(/\s+/),
);
