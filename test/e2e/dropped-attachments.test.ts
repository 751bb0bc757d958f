import { afterAll, expect, test } from "vitest";
import { Sandbox } from "./sandbox.ts";

const sandbox = new Sandbox();
afterAll(() => sandbox.remove());

const acquire = 'eval "$(lockd acquire k)"';
const put = "lockd attachments put --name a -d x";
const drop = `lockd remove; ${put}`;

test.each([
  [1, `${acquire}; ${drop}; lockd release`],
  [1, `${acquire}; ${put}; lockd remove; lockd release`],
  [1, `eval "$(lockd txn begin)"; ${acquire}; ${drop}; lockd txn commit; lockd release`],
  [1, `lockd run k -- sh -ec '${drop}; lockd update --metadata-only --query-hidden'`],
  [1, `lockd enqueue q x; lockd work q --max 1 --transaction -- sh -ec '${acquire}; ${drop}'`],
  [0, `${acquire}; ${drop}; lockd set /a=1; lockd release`],
  [0, `${acquire}; ${drop}; lockd release --rollback`],
  [0, `${acquire}; ${put}; lockd attachments delete --name a; lockd remove; lockd release`],
  [0, `! lockd run k -- sh -ec '${drop}; false'`],
])("%i warnings for: %s", async (count, script) => {
  const { code, stderr } = await sandbox.runScript(`lockd run k -- lockd update -d {}; ${script}`);
  expect(code, stderr).toBe(0);
  expect(stderr.match(/^warning: the commit has dropped a new/gm) ?? []).toHaveLength(count);
});
