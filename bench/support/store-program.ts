/** Starts `store-loads.ts`, and has it run its loads. */
import { fork } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import type { Costs, Load } from "./store-loads.ts";

export interface StoreProgram {
  run(load: Load, count: number): Promise<Costs>;
  close(): Promise<void>;
}

export async function startStoreProgram(
  checkout: string,
  { url, env }: { readonly url: string; readonly env: NodeJS.ProcessEnv },
): Promise<StoreProgram> {
  const child = fork(path.join(import.meta.dirname, "store-loads.ts"), [checkout, url], {
    execArgv: ["--expose-gc"],
    env: { ...process.env, ...env },
  });
  const exit = once(child, "exit");
  const response = async (): Promise<Costs> => {
    const failed = exit.then(([code]) => Promise.reject(new Error(`the load exited with ${code}`)));
    return (await Promise.race([once(child, "message"), failed]))[0];
  };
  await response();
  return {
    run(load, count) {
      child.send([load, count]);
      return response();
    },
    async close() {
      if (child.connected) child.disconnect();
      await exit;
    },
  };
}
