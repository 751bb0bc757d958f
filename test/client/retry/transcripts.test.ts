import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { onTestFinished } from "vitest";
import { describeTranscripts } from "../../support/transcript.ts";
import { RetryInterpreter } from "./retry-interpreter.ts";

function emptyDirectory(): string {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-"));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

describeTranscripts(path.join(import.meta.dirname, "../../transcripts/retry"), () => {
  const interpreter = new RetryInterpreter(emptyDirectory);
  onTestFinished(() => interpreter.close());
  return (command) => interpreter.run(command);
});
