/**
 * Connects the pure `reduce` to the world: holds the state, runs effects and notifies the screen.
 */
import { reduce } from "./view-model/reduce.ts";
import type { DashboardEvent, DashboardState, Effect } from "./view-model/state.ts";

/** A higher frame rate is not noticeable, and overwhelms terminals on slow connections. */
export const framesPerSecondMax = 20;

export class Dashboard {
  #state: DashboardState;
  readonly #onEffect: (effect: Effect) => void;
  readonly #listeners = new Set<() => void>();
  #timer: NodeJS.Timeout | undefined;
  #shownAt = Number.NEGATIVE_INFINITY;

  /** `onEffect` runs the effects that `reduce` returns; results come back through `dispatch`. */
  constructor(initial: DashboardState, onEffect: (effect: Effect) => void) {
    this.#state = initial;
    this.#onEffect = onEffect;
  }

  get state(): DashboardState {
    return this.#state;
  }

  readonly dispatch = (event: DashboardEvent): void => {
    const { state, effects } = reduce(this.#state, event);
    if (state !== this.#state) {
      const waitMs = this.#shownAt + 1000 / framesPerSecondMax - performance.now();
      // Use a timer even when no wait is due, so changes in the same tick share one frame.
      this.#timer ??= setTimeout(() => this.show(), Math.max(0, waitMs)).unref();
    }
    this.#state = state;
    for (const effect of effects) this.#onEffect(effect);
  };

  /** Calls `listener` after changes, at most once per frame. Returns an unsubscribe function. */
  readonly subscribe = (listener: () => void): (() => void) => {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  };

  /** Notifies the listeners immediately. */
  show(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#shownAt = performance.now();
    for (const listener of this.#listeners) listener();
  }
}
