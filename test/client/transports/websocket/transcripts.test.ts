import path from "node:path";
import { onTestFinished } from "vitest";
import { ClientTranscript } from "../../../support/client-transcript.ts";
import { describeTranscripts } from "../../../support/transcript.ts";

describeTranscripts(path.join(import.meta.dirname, "../../../transcripts/websocket/client"), () => {
  const story = new ClientTranscript();
  onTestFinished(() => story.stop());
  return (command) => story.run(command);
});
