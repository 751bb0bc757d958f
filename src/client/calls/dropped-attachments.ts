/** A commit that removes a state also drops the attachments that its lease has just uploaded. */
import { escapeControls } from "../../api/control-characters.ts";

export function droppedAttachmentText(key: string): string {
  return (
    `the commit has dropped a new attachment of ${escapeControls(key)}, because remove deletes ` +
    "attachments too; update the state to {} to keep it, or remove without attaching"
  );
}
