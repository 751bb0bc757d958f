/** Draws texts for a parser: right ones, with a few faults. */
import type { Rng } from "../../sim/rng.ts";
import { oddTexts } from "./draw-request.ts";

/** A text in pieces, each with the right values for its place. */
export type Form = readonly (string | readonly string[])[];

const syntax = [..."/:@?#&=%,.-+*\\'\"[] \t\nalwK09İ", "://", "%2F", "%zz", "a/", "a.", "a=", "1,"];
const numbers = ["0", "00", "7", "31", "60", "65536", "1e3", "0x1", "9".repeat(20)];
const faults = [...oddTexts.filter(({ length }) => length < 1_000), ...syntax, ...numbers];

export class TextDrawer {
  readonly #rng: Rng;
  readonly #secret: string;

  /** A piece that holds `secret` is never changed, so that it still says what the secret is. */
  constructor(rng: Rng, secret: string) {
    this.#rng = rng;
    this.#secret = secret;
  }

  draw(form: Form): string {
    const pieces = this.#pieces(form);
    for (let left = this.#rng.below(4); left > 0; left -= 1) {
      this.#change(pieces, (piece) => this.#spoil(piece));
    }
    return pieces.join("");
  }

  /** With one run of about `length` characters, which a pattern may try from every position. */
  drawHuge(form: Form, length: number): string {
    const pieces = this.#pieces(form);
    this.#change(pieces, (piece) => {
      const unit = this.#rng.pick(this.#rng.chance(0.3) && piece !== "" ? [piece] : syntax);
      return this.#insert(piece, unit.repeat(length / unit.length) + this.#rng.pick(faults));
    });
    return pieces.join("");
  }

  #pieces(form: Form): string[] {
    return form.map((piece) => (typeof piece === "string" ? piece : this.#rng.pick(piece)));
  }

  #change(pieces: string[], change: (piece: string) => string): void {
    const open = [...pieces.entries()].filter(([, piece]) => !piece.includes(this.#secret));
    const [at, piece] = this.#rng.pick(open);
    pieces[at] = change(piece);
  }

  #insert(piece: string, text: string): string {
    const at = this.#rng.below(piece.length + 1);
    return piece.slice(0, at) + text + piece.slice(at);
  }

  #spoil(piece: string): string {
    const at = this.#rng.below(piece.length);
    const fault = this.#rng.pick(faults);
    const dropped = piece.slice(0, at) + piece.slice(at + 1);
    const changes = [fault, this.#insert(piece, fault), dropped, piece.slice(0, at)];
    return this.#rng.pick([...changes, piece + piece, piece.toUpperCase()]);
  }
}
