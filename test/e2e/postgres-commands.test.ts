/** `--postgres`, `lockd sql` and `lockd txn settle`, with real processes and a real PostgreSQL. */
import { expect, test } from "vitest";
import { postgresPassword } from "../support/postgres.ts";
import { Shop } from "./shop.ts";

test("a worker commits a row, a key and a message with each order, or none", async (context) => {
  const shop = await Shop.open(context);
  for (const name of ["--help", "bad"]) await shop.run(["enqueue", "orders", `--data=${name}`]);
  // Without `set -e`: the script ends with 0 although a statement has failed.
  const script = `name=$(cat)
    insert "$name"
    [ "$name" != bad ] || lockd sql 'SELECT 1/0'
    eval "$(lockd acquire count)"; lockd mutate /n++
    lockd enqueue mails --data="$name"`;
  const { code, stderr } = await shop.supervise("work orders --max 2", script).ended;
  expect(stderr).toMatch(/: sql_failed: division by zero \(SQLSTATE 22012\) \(attempt 1\)/);
  expect(code).toBe(0);
  expect(await shop.orders()).toEqual(["--help"]);
  expect(await shop.drain("mails")).toEqual(["--help:0"]);
  expect(JSON.parse((await shop.run(["get", "count", "--public"])).stdout)).toEqual({ n: 1 });
  expect(await shop.db.query("TABLE lockd.outcomes")).toEqual([]);
});

test("the socket of a run is made again after a cleaner has removed it", async (context) => {
  const shop = await Shop.open(context);
  const script = `set -e
    insert before
    mv "$(dirname "$LOCKD_SQL_SOCKET")" removed
    until [ -S "$LOCKD_SQL_SOCKET" ]; do sleep 0.05; done
    (while kill -0 $$ 2>/dev/null; do sleep 0.05; done; insert leftover) &`;
  const { code, stderr } = await shop.supervise("run k --linger forever", script).ended;
  expect([code, await shop.orders()], stderr).toEqual([0, ["before", "leftover"]]);
});

test("a worker's next command finds the socket that a cleaner has removed", async (context) => {
  const shop = await Shop.open(context);
  for (const name of ["a", "b"]) await shop.run(["enqueue", "orders", `--data=${name}`]);
  const script = `set -e; name=$(cat); test -S "$LOCKD_SQL_SOCKET"; insert "$name"
    mv "$(dirname "$LOCKD_SQL_SOCKET")" "removed-$name"`;
  const { stderr } = await shop.supervise("work orders --max 2", script).ended;
  expect(await shop.orders(), stderr).toEqual(["a", "b"]);
});

test("rows are printed without loss, and parameters arrive as they are", async (context) => {
  const shop = await Shop.open(context);
  const script = `set -e
    lockd sql "SELECT 9007199254740993 AS big, 0.10 AS n, 7 AS \\"1\\", 'NaN'::real AS nan,
      0.1::float8 AS f, true AS yes, NULL AS none, '2020-01-02 03:04:05.678901'::timestamp AS t,
      E'{\\"a\\":\\n 1.00000000000000000001}'::json AS j, E'a\\nb' AS text"
    printf 'a\\0\\377' | lockd sql --null - --binary --param-file - \\
      'SELECT $1::text AS a, $2::text AS b, $3::bytea AS c' - ''
    lockd sql 'INSERT INTO orders SELECT generate_series(1, 2) RETURNING name' --json`;
  const { stdout, code } = await shop.supervise("run k", script).ended;
  const [types, parameters, ...document] = stdout.split("\n");
  expect(types).toBe(
    '{"big":"9007199254740993","n":"0.10","1":7,"nan":"NaN","f":0.1,"yes":true,"none":null,' +
      '"t":"2020-01-02 03:04:05.678901","j":{"a":1.00000000000000000001},"text":"a\\nb"}',
  );
  expect(JSON.parse(parameters ?? "")).toEqual({ a: null, b: "", c: "\\x6100ff" });
  const rows = [{ name: "1" }, { name: "2" }];
  expect(JSON.parse(document.join(""))).toEqual({ command: "INSERT", row_count: 2, rows });
  expect(code).toBe(0);
  expect(await shop.orders()).toEqual(["1", "2"]);
});

test("a COMMIT behind another statement commits nothing, and fails the run", async (context) => {
  const shop = await Shop.open(context);
  const script = "insert a; lockd sql 'SELECT 1; COMMIT'; true";
  const { code, stderr } = await shop.supervise("run k", script).ended;
  expect(stderr).toMatch(/ended with 0, but nothing is committed: .*multiple commands/);
  expect([code, await shop.orders()]).toEqual([12, []]);
});

test("the command cannot decide, and a nested run does not get the database", async (context) => {
  const shop = await Shop.open(context);
  shop.env.LOCKD_CLIENT_POSTGRES = shop.db.url;
  delete shop.env.PGPASSWORD;
  const script = `lockd sql "INSERT INTO orders VALUES ('a')"; lockd enqueue mails -d a >/dev/null
    lockd release; echo $?
    lockd run inner -- lockd sql 'SELECT 1'; echo $?
    env | grep -c ${postgresPassword}; exit 3`;
  const { code, stdout, stderr } = await shop.run(["run", "k", "--", "sh", "-c", script]);
  expect(stderr).toContain("is decided by lockd run: exit with 0");
  expect(stderr).toContain("needs --postgres on the nearest lockd run or lockd work");
  expect({ code, stdout }).toEqual({ code: 3, stdout: "2\n2\n0\n" });
  expect(await shop.orders()).toEqual([]);
  delete shop.env.LOCKD_CLIENT_POSTGRES;
  expect(await shop.drain("mails")).toEqual([]);
});

test("a wrong password fails before a message is taken, and is not shown", async (context) => {
  const shop = await Shop.open(context);
  const url = shop.db.url.replace(postgresPassword, "mistaken");
  const { code, stderr } = await shop.supervise("work orders --no-wait", "true", url).ended;
  expect(stderr).toContain("database_unusable: PostgreSQL: password authentication failed");
  expect(stderr).not.toContain("mistaken");
  expect(code).toBe(2);
});

test("--keep-stderr stores why a statement has failed", async (context) => {
  const shop = await Shop.open(context);
  await shop.run(["enqueue", "orders", "-d", "a"]);
  const work = "work orders --no-wait --keep-stderr --permanent-exit 65";
  await shop.supervise(work, "lockd sql 'SELECT * FROM missing' || exit 65").ended;
  const { stdout } = await shop.run(["queue", "dlq", "ls", "orders", "--json"]);
  const previous = { stderr: expect.stringContaining('relation "missing" does not exist') };
  expect(JSON.parse(stdout)).toMatchObject([{ last_error: { previous } }]);
});

test("txn settle finishes what a killed run has committed in the database", async (context) => {
  const shop = await Shop.open(context);
  await shop.killAtCommit("run k", "insert a; lockd enqueue mails -d a", "response");
  expect(await shop.drain("mails")).toEqual([]);
  const { code, stdout } = await shop.run(["txn", "settle", "--postgres", shop.db.bareUrl]);
  expect(stdout).toMatch(/^txn_id=\w{20} state=commit\n$/);
  expect(code).toBe(0);
  expect([await shop.orders(), await shop.drain("mails")]).toEqual([["a"], ["a:0"]]);
});
