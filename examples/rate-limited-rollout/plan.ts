/** The plan of a rollout: the state of one key, changed only by its holder. */
export interface Plan {
  readonly todo: readonly string[];
  /**
   * The host that each slot is updating. The entry survives its worker, so that the slot's next
   * holder continues.
   */
  readonly doing: Readonly<Record<string, string>>;
  readonly done: readonly string[];
  /** When each update began, ms since 1970. */
  readonly starts: readonly number[];
  /** Why nothing more is begun. */
  readonly halted?: string;
}

export const planKey = "rollout/plan";
/** As many hosts at once as there are slots. */
export const slots: readonly string[] = ["rollout/slot-1", "rollout/slot-2"];
/** The least time between the starts of two updates. */
export const everyMs = 100;

export function isOver({ todo, doing, halted }: Plan): boolean {
  return halted !== undefined || (todo.length === 0 && Object.keys(doing).length === 0);
}
