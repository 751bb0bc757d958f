/** Runs in a process of its own, in which undici is not loaded yet. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { refusingUrl } from "../../../support/scripted-server.ts";

const transport = new URL("../../../../src/client/transports/http/http-lockd.ts", import.meta.url);

test("a client leaves the dispatcher of the program's own fetch in place", async () => {
  const program = `
    import { HttpLockd } from "${transport}";
    const key = Symbol.for("undici.globalDispatcher.1");
    const proxy = (globalThis[key] = { dispatch() {} });
    const lockd = new HttpLockd({ endpoints: "${await refusingUrl()}", failureRetries: 0 });
    const { code } = await lockd.status({ key: "k" }).catch((error) => error);
    console.log(code, String(globalThis[key] === proxy));`;
  const words = ["--input-type=module", "--eval", program];
  const { stdout } = await promisify(execFile)(process.execPath, words);
  expect(stdout).toBe("transport true\n");
});
