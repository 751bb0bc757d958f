import { LockdProtocolError } from "../../../api/errors.ts";

/** Maximum line length in an event stream; real events are far shorter. */
const eventLineLengthMax = 64 * 1024;

export interface ServerEvent {
  readonly id: string;
  readonly name: string;
  readonly data: string;
}

/** Decodes server-sent events from chunks that may be cut anywhere. Comments are dropped. */
export class EventDecoder {
  readonly #text = new TextDecoder();
  #line = "";
  #id = "";
  #name = "";
  #data: string[] = [];

  /** The events that `chunk` completes. @throws LockdProtocolError if a line is too long */
  push(chunk: Uint8Array): ServerEvent[] {
    const lines = (this.#line + this.#text.decode(chunk, { stream: true })).split("\n");
    this.#line = lines.pop() ?? "";
    if (this.#line.length > eventLineLengthMax) {
      throw new LockdProtocolError("protocol", "a line of the event stream is too long");
    }
    return lines.flatMap((line) => this.#take(line.endsWith("\r") ? line.slice(0, -1) : line));
  }

  #take(line: string): ServerEvent[] {
    if (line === "") return this.#complete();
    const [, field, value = ""] = /^([^:]*)(?:: ?(.*))?$/s.exec(line) ?? [];
    if (field === "id") this.#id = value;
    if (field === "event") this.#name = value;
    if (field === "data") this.#data.push(value);
    return [];
  }

  #complete(): ServerEvent[] {
    const event = { id: this.#id, name: this.#name, data: this.#data.join("\n") };
    const complete = this.#data.length > 0;
    this.#name = "";
    this.#data = [];
    return complete ? [event] : [];
  }
}
