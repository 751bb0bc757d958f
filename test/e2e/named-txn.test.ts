/** A begun transaction that a program names with `--txn-id`, and keeps out of its variables. */
import { expect, test } from "vitest";
import { run } from "./script-kit.ts";

const begin = `txn=$(lockd txn begin --json | grep -o '[0-9a-v]\\{20\\}')`;
const change = 'take a --txn-id "$txn"; put';
const acquire = 'lockd acquire b --txn-id "$txn" --json >/dev/null || echo "exit $?"';
const noHistory = "export LOCKD_CACHE_DIR=/dev/null/cache TMPDIR=/proc/none";
const files = { "child.sh": 'take lock --txn-id "$1"; put; free --rollback' };

test.each([
  ["an expiry", `${begin}; (${change}; expire a)`],
  ["a child script's release", `${begin}; (${change}); sh child.sh "$txn"`],
  ["an expiry that no history has", `${noHistory}; ${begin}; ${change}; expire a`],
])("after %s, every acquire fails and holds nothing", async (_, steps) => {
  const { lines, stderr } = await run(`${steps}; ${acquire}; ${acquire}; show b`, files);
  expect(lines).toEqual(["exit 4", "exit 4", "b=null FREE"]);
  expect(stderr).toMatch(/lost \(default:a.*; start again with a new id of lockd txn begin/);
});

test.each([
  ["its own rollback", `${begin}; (${change}); lockd txn rollback "$txn"`],
  ["its rollback through a shell", `${begin}; (${change}); sh -c "lockd txn rollback $txn; exit"`],
  ["a failed commit", `${begin}; (${change}; expire a); lockd txn commit "$txn" || :`],
  ["a commit that no history has", `${noHistory}; ${begin}; (${change}; free)`],
  ["a loss without txn begin", 'txn=$(take a; put; expire a; echo "$LOCKD_CLIENT_TXN_ID")'],
])("after %s, an acquire starts another transaction", async (_, steps) => {
  const { lines, stderr } = await run(`{ ${steps}; } >&2; ${acquire}; show b`);
  expect(lines).toEqual(["b=null HELD"]);
  expect(stderr).toContain("is over; b is held under a new one");
});

test("an operator's rollback is not the program's own", async () => {
  const { lines } = await run('sh one.sh; lockd txn rollback "$(cat id)" >&2; sh two.sh', {
    "one.sh": `${begin}; ${change}; echo "$txn" >id`,
    "two.sh": `txn=$(cat id); ${acquire}`,
  });
  expect(lines).toEqual(["exit 4"]);
});

test.each([`(${change})`, '(take a --txn-id "$txn" --store "disk://$PWD/one"; free)'])(
  "after %s, only a key on another store gets a warning",
  async (first) => {
    const { stderr } = await run(`
    ${begin}; ${first}; ${acquire}; take c --txn-id "$txn" --store "disk://$PWD/two"`);
    expect(stderr).toMatch(/^warning: transaction \w+ is local to .*\/two is another.*\n$/);
  },
);
