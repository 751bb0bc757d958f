/** The beginning of a payload as one harmless line. */
import type { QueuedMessage } from "../../api/observation.ts";
import { cut } from "../output/cells.ts";

/** At most `width` cells; `?` if the payload is lost, or an old server has not sent it. */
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
  try {
    // As a stream, the decoder holds back a character that the cut has split.
    const text = new TextDecoder("utf-8", { fatal: true }).decode(bytes, { stream: isCut });
    if (!text.includes("\0")) return cut(oneLine(text) + (isCut ? "…" : ""), width) || "-";
  } catch {
    // It is not UTF-8.
  }
  return cut(`(binary) ${bytes.toString("hex", 0, 8)}${payloadBytes > 8 ? "…" : ""}`, width);
}

export function oneLine(text: string): string {
  return text.replace(/[ \t\r\n]+/g, " ").trim();
}
