/** The temporary file of `lockd dequeue` lasts as long as its delivery. */
import { describe, expect, test } from "vitest";
import { Sandbox } from "./sandbox.ts";

/** `left` prints the contents of the temporary payload files, in order. */
async function printed(payloads: string, script: string): Promise<string[]> {
  const sandbox = new Sandbox();
  try {
    const { code, stdout, stderr } = await sandbox.runScript(`
      mkdir tmp; export TMPDIR="$PWD/tmp" XDG_CACHE_HOME="$PWD/cache"
      left() { echo "left:$(grep -h . tmp/lockd-queue-* </dev/null | sort | tr -d '\\n')"; }
      printf '{"payload":"%s"}\\n' ${payloads} | lockd enqueue q --jsonl -
      ${script}`);
    expect(code, stderr).toBe(0);
    return stdout.match(/(?<=^left:).*/gm) ?? [];
  } finally {
    sandbox.remove();
  }
}

describe.concurrent("a payload file", () => {
  test("goes with its own ack or nack, by variables or by flags", async () => {
    const script = `
      lockd dequeue q --json >a.json
      field() { sed -n "s/^  \\"$1\\": \\"*\\([^\\",]*\\).*/\\1/p" a.json; }
      eval "$(lockd dequeue q)"; left
      lockd ack --message "$(field message_id)" --lease "$(field lease_id)" \\
        --meta-etag "$(field meta_etag)" --fencing-token "$(field fencing_token)" \\
        --txn-id "$(field txn_id)"; left
      TMPDIR="$PWD" lockd nack --intent defer; left`;
    expect(await printed("a b", script)).toEqual(["ab", "b", ""]);
  });

  test("stays while a failed ack can be repeated, and goes when the message is lost", async () => {
    const script = `
      eval "$(lockd dequeue q)"
      lockd nack --meta-etag 0 || left
      lockd ack --fencing-token 99 || left
      lockd queue cancel q "$LOCKD_QUEUE_MESSAGE_ID"
      lockd ack || left`;
    expect(await printed("a", script)).toEqual(["a", "a", ""]);
  });

  test("stays if the user has named it", async () => {
    const script = `
      eval "$(lockd dequeue q -o tmp/lockd-queue-${"0".repeat(32)}.bin)"
      lockd ack; left`;
    expect(await printed("a", script)).toEqual(["a"]);
  });

  test("goes when its transaction ends", async () => {
    const script = `
      take='lockd dequeue q --txn-id "$LOCKD_CLIENT_TXN_ID"'
      lockd run k -- sh -c "$take && exit 9" || { [ $? = 9 ] && left; }
      eval "$(lockd txn begin)"; eval "$take"; eval "$take"; left
      lockd txn commit; left`;
    expect(await printed("a b", script)).toEqual(["", "ab", ""]);
  });

  test.skipIf(process.platform !== "linux")("goes if dequeue cannot print", async () => {
    expect(await printed("a", "lockd dequeue q >/dev/full || left")).toEqual([""]);
  });
});
