/** Replaces a file under its fence, once with each token; refusals are expected. */
import { rmSync, writeFileSync } from "node:fs";
import { checkFence, stageReplacement } from "../../../src/cli/lease/fence-file.ts";

const [, , file = "", ...tokens] = process.argv;
writeFileSync(`${file}.ready`, "");
for (const token of tokens) {
  const content = async function* () {
    yield Buffer.from(token);
  };
  const replacement = await stageReplacement(file, content());
  try {
    await checkFence({ file, token: Number(token), replacement }, new Date());
  } catch (error) {
    if ((error as { code?: string }).code !== "fencing_token_stale") throw error;
    rmSync(replacement);
  }
}
