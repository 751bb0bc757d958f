import path from "node:path";
import { onTestFinished } from "vitest";
import { ClientStory } from "../../../support/client-story.ts";
import { describeTranscripts } from "../../../support/transcript.ts";

describeTranscripts(path.join(import.meta.dirname, "../../../transcripts/websocket/client"), () => {
  const story = new ClientStory();
  onTestFinished(() => story.stop());
  return (command) => story.run(command);
});
