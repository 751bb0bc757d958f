/** PEM files: labelled blocks of base64, with optional headers. */
import { LockdConfigError } from "../api/errors.ts";
import { NotText, readText } from "../platform/bytes/text-encoding.ts";

export interface PemBlock {
  readonly label: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly bytes: Buffer;
}

const base64 = /^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$/;

const beginInBase64 = btoa("-----BEGI");

/** `source` is the file's path, or another name for the bundle in messages. */
export function invalidBundle(source: string, problem: string, cause?: unknown): LockdConfigError {
  return new LockdConfigError("invalid_bundle", `${source}: ${problem}`, { cause });
}

/**
 * The blocks of a file. Text between them, indentation, CRLF and every Unicode encoding are
 * accepted. A damaged block is an error rather than skipped: it might be a list of revocations.
 * @throws invalid_bundle
 */
export function parsePem(content: string | Uint8Array, source: string): PemBlock[] {
  const blocks: PemBlock[] = [];
  let open: { label: string; headers: Record<string, string>; text: string } | undefined;
  for (const line of textOf(content, source).split(/\r\n?|\n/)) {
    const text = line.trim();
    if (open === undefined) {
      // Errors quote the label, so it must not reach into the block's content.
      const label = /^-----BEGIN ((?:(?!--)[ -~])*)-----$/.exec(text)?.[1];
      if (label !== undefined) open = { label, headers: {}, text: "" };
      else if (/^["']?-----BEGIN .*-----END /.test(text)) {
        const fate = text.includes("\\n") ? "written as \\n" : "lost; put its variable in quotes";
        throw invalidBundle(source, `its line breaks are ${fate}`);
      } else if (text.startsWith(beginInBase64)) {
        throw invalidBundle(source, "it is a PEM file in base64; decode it");
      } else if (text.startsWith("-----END ")) {
        throw invalidBundle(source, "one of its blocks lacks its BEGIN line");
      }
    } else if (text === `-----END ${open.label}-----`) {
      const { label, headers } = open;
      if (!base64.test(open.text)) throw invalidBundle(source, `its ${label} block is damaged`);
      blocks.push({ label, headers, bytes: Buffer.from(open.text, "base64") });
      open = undefined;
    } else if (text.includes(":")) {
      const colon = text.indexOf(":");
      open.headers[text.slice(0, colon).trim()] = text.slice(colon + 1).trim();
    } else open.text += text;
  }
  if (open !== undefined) throw invalidBundle(source, `its ${open.label} block is cut off`);
  return blocks;
}

function textOf(content: string | Uint8Array, source: string): string {
  if (typeof content === "string") return content;
  if (content[0] === 0x30 && (content[1] ?? 0) > 0x80) {
    throw invalidBundle(source, "it is not a PEM file but DER or PKCS#12; convert it with openssl");
  }
  try {
    return readText(content, source);
  } catch (cause) {
    if (!(cause instanceof NotText)) throw cause;
    throw new LockdConfigError("invalid_bundle", cause.message, { cause });
  }
}

/** Writes nothing between or after the blocks, because some readers of bundles refuse that. */
export function formatPem(blocks: readonly PemBlock[]): string {
  const lines = blocks.flatMap(({ label, headers, bytes }) => {
    const head = Object.entries(headers).map(([name, value]) => `${name}: ${value}`);
    const body = bytes.toString("base64").match(/.{1,64}/g) ?? [];
    const gap = head.length === 0 ? [] : [""];
    return [`-----BEGIN ${label}-----`, ...head, ...gap, ...body, `-----END ${label}-----`];
  });
  return lines.map((line) => `${line}\n`).join("");
}
