import path from "node:path";
import { onTestFinished } from "vitest";
import { ServerTranscript } from "../support/server-transcript.ts";
import { describeTranscripts } from "../support/transcript.ts";

describeTranscripts(path.join(import.meta.dirname, "../transcripts/websocket/server"), () => {
  const fixture = new ServerTranscript();
  onTestFinished(() => fixture.stop());
  return (command) => fixture.run(command);
});
