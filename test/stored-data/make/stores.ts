/** Makes a release's directories, shared logs and backups, plain and encrypted. */
import { execFileSync } from "node:child_process";
import { globSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { bundleName, storesOf, writeNotes } from "../fixture.ts";
import { copyStore, fillStore } from "./fill-store.ts";
import type { ReleasedCode } from "./released-code.ts";

const label = "# Throwaway keys of a test fixture. They are public: use them for nothing else.\n";

/** Deletes what precedes the newest checkpoint, as lockd does later. Ciphertext does not pack. */
function dropHistory(log: string): void {
  const numberOf = (file: string): number => Number(path.basename(file));
  const newest = Math.max(...globSync(`${log}/checkpoint/*/*`).map(numberOf));
  for (const file of globSync(`${log}/{checkpoint,log}/*/*`)) {
    if (numberOf(file) < newest) rmSync(file);
  }
}

export async function makeStores(code: ReleasedCode, work: string, content: string) {
  const stores = storesOf(code.release);
  const bundle = path.join(content, bundleName);
  if (stores.some(({ isEncrypted }) => isEncrypted)) {
    for (const kind of ["ca", "server"]) {
      execFileSync(process.execPath, [code.program, "auth", "new", kind], { stdio: "pipe" });
    }
    writeFileSync(bundle, label + readFileSync(path.join(work, "config/server.pem")), {
      mode: 0o600,
    });
  }
  for (const { name, isLog, isEncrypted } of stores) {
    const [live, folder] = [path.join(work, name), path.join(content, name)];
    const url = `disk://${live}${isLog ? "?shared=1" : ""}`;
    const encryption = isEncrypted ? { bundle, compress: true } : { disabled: true };
    await using crashed = await fillStore(code, { url, isLog, encryption });
    copyStore(live, path.join(folder, "store"));
    if (isLog && isEncrypted) dropHistory(path.join(folder, "store/shared-log"));
    writeNotes(folder, crashed.notes);
    if (!isLog && crashed.backup) writeFileSync(path.join(folder, "backup"), crashed.backup);
  }
}
