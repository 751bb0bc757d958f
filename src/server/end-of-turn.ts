/**
 * Requests that arrive in one turn of the event loop go on together at its end. Between two reads
 * of a socket the processor's caches hold the kernel and Node's parser; in a row, each step of a
 * call runs warm for all of them.
 */
import { setImmediate } from "node:timers/promises";

let ending: Promise<void> | undefined;

/** Resolves once the sockets that are readable now have been read. */
export function endOfTurn(): Promise<void> {
  ending ??= setImmediate().then(() => {
    ending = undefined;
  });
  return ending;
}

/** Resolves in the same turn, after all who wait for its end have gone on. */
export function lastOfTurn(): Promise<void> {
  void endOfTurn();
  return setImmediate();
}
