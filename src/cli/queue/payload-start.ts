/** The beginning of a payload as one harmless line. */
import type { QueuedMessage } from "../../api/observation.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { readText } from "../../platform/bytes/text-encoding.ts";
import { cut } from "../output/cells.ts";

/** At most `width` cells; `?` if the payload is lost. */
export function payloadStartText(
  {
    payloadStartBase64 = "",
    payloadBytes,
  }: Pick<QueuedMessage, "payloadStartBase64" | "payloadBytes">,
  width: number,
): string {
  const bytes = Buffer.from(payloadStartBase64, "base64");
  const isCut = bytes.length < payloadBytes;
  if (bytes.length === 0) return isCut ? "?" : "-";
  // As a stream, the decoder holds back a character that the cut has split.
  const text = orUndefined(() => readText(bytes, "the payload", { stream: isCut }));
  if (text !== undefined) return cut(oneLine(text) + (isCut ? "…" : ""), width) || "-";
  return cut(`(binary) ${bytes.toString("hex", 0, 8)}${payloadBytes > 8 ? "…" : ""}`, width);
}

export function oneLine(text: string): string {
  return text.replace(/[ \t\r\n]+/g, " ").trim();
}
