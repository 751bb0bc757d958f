/** What a script finds on stderr, above all when its caller has put a lock around it. */
import { describe, expect, test } from "vitest";
import { enqueue, run } from "./script-kit.ts";

describe.each(["lockd run nightly --ttl 10m -- sh job.sh", "take nightly; sh job.sh; free"])(
  "under `%s`",
  (outer) => {
    test.each([
      [`take a; put; ${enqueue}; free`, /^$/],
      ["take a; put; take b; put; free", /^also committed and released: default:a\n$/],
      ["begin; take a; put; free; free", /^default:a was not held under this lease any more\n$/],
      ["take a; free b; free", /this shell still holds default:a; /],
      ["take a; take b; free; free", /this shell still holds default:a; /],
    ])("`%s` prints %s", async (job, expected) => {
      const { stderr } = await run(outer, { "job.sh": job });
      expect(stderr).toMatch(expected);
    });
  },
);

test.each([
  "begin",
  "take a; put",
  `take a; ${enqueue}`,
  "take a; (export LOCKD_CACHE_DIR=other; put)",
])("after its caller's `%s`, a child's commit warns", async (steps) => {
  const { stderr } = await run(`${steps}; sh job.sh`, { "job.sh": "take b; put; free" });
  expect(stderr).toContain("warning: this release has committed the whole transaction");
});

test("a child that releases its caller's key twice is told of the caller's other key", async () => {
  const { stderr } = await run("take a; take b; sh job.sh", { "job.sh": "free; free" });
  expect(stderr).toContain("this shell still holds default:a; ");
});

test("a release without a lease does not name the lock of its run", async () => {
  const { stderr } = await run("lockd run nightly -- sh job.sh", {
    "job.sh": 'take a; eval "$(lockd release -o env)"; free || :',
  });
  expect(stderr).toContain("is required");
  expect(stderr).not.toContain("nightly");
});

const dequeue = 'lockd enqueue q x; lockd dequeue q -o payload --txn-id "$LOCKD_CLIENT_TXN_ID"';

test.each([
  [`${enqueue}; free --rollback`, "also rolled back and released: a message of queue q\n"],
  [`${dequeue}; free`, "also committed and released: a message of queue q\n"],
  [
    `${enqueue}; ${enqueue}; lockd txn commit`,
    "committed and released: default:a, 2 messages of queue q\n",
  ],
])("`%s` names messages by their queue", async (steps, expected) => {
  expect((await run(`take a; put; ${steps}`)).stderr).toBe(expected);
});

test("a read names a namespace or store that neither variables nor flags have named", async () => {
  const { lines } = await run(`
    place() { sed -n 's|^note: this is \\(.*\\) on .*/\\(.*\\),.*|\\1 \\2|p'; }
    get() { echo "[$(lockd get -q "$@" 2>&1 | place)]"; }
    take a -n staging; take b -n prod; take c
    get a; get a --require; get a -n Staging; get b; get a --require --json
    take d --store "disk://$PWD/two"; get b; get b --store "disk://$PWD/config/store"
    take e -n default; take f; eval "$(lockd release -o env)"; get e`);
  expect(lines.join("")).toBe(
    "[staging:a store][staging:a store][][][][prod:b store][][default:e two]",
  );
});

test("a worker's command is not told to commit or release the state of its message", async () => {
  const { stderr } = await run(
    "lockd enqueue q x; lockd work q --no-wait --stateful -- sh job.sh",
    {
      "job.sh": "put; take lock; free; free",
    },
  );
  expect(stderr).toBe("default:lock was not held under this lease any more\n");
});

test("a release does not call a message staged that the worker's ack commits", async () => {
  const { lines, stderr } = await run(
    `lockd enqueue jobs x >/dev/null
    lockd work jobs --max 1 --stateful -- sh job.sh
    lockd work q --no-wait -- cat`,
    { "job.sh": `put; ${enqueue}; take a; free` },
  );
  expect([lines, stderr]).toEqual([["x"], ""]);
});

test.each([
  [`put; ${enqueue}; take a; put`, ["a message of queue q, default:a"]],
  [`put; ${enqueue}; take a; put; free`, []],
  [`take a; put; free; begin; take b; put; free`, []],
])("a quiet worker names what its ack has left of `%s`", async (job, names) => {
  const { stderr } = await run(
    "lockd enqueue jobs x >/dev/null; lockd work jobs --quiet --max 1 --stateful -- sh job.sh",
    { "job.sh": job },
  );
  expect(stderr.match(/(?<=its command has not committed ).*(?=;)/g) ?? []).toEqual(names);
});

test("a release names the message of a job if a changed key keeps the ack from committing it", async () => {
  const { stderr } = await run(
    `lockd enqueue jobs x >/dev/null
    lockd work jobs --max 1 --stateful -- sh job.sh`,
    { "job.sh": `${enqueue}; take a; put; take b; free` },
  );
  expect(stderr).toContain("still staged, and not committed: a message of queue q, default:a");
});
