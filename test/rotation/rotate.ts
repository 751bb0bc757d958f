/** Which steps of the rotation one run takes, and in which order. */

export interface Step {
  /** A line of shell, which also repeats the step by hand. */
  readonly command: string;
  /** About how long it takes on two slow cores. */
  readonly minutes: number;
}

export interface Outcome {
  readonly hasPassed: boolean;
  readonly tookMinutes: number;
}

/** The number that a commit's hash stands for. It chooses the first step, and the seeds. */
export function seedOf(commit: string): number {
  return 1 + Number.parseInt(commit.slice(0, 7), 16);
}

/** Spreads each group evenly over the list, so that every run has steps of several kinds. */
export function interleave(groups: readonly (readonly Step[])[]): Step[] {
  return groups
    .flatMap((group) => group.map((step, at) => ({ step, place: (at + 0.5) / group.length })))
    .sort((one, other) => one.place - other.place)
    .map(({ step }) => step);
}

export function inOrderOf(seed: number, steps: readonly Step[]): Step[] {
  const first = seed % steps.length;
  return [...steps.slice(first), ...steps.slice(0, first)];
}

/** Runs each step that is expected to end within `minutesMax`, also after a failure. */
export async function rotate(
  steps: readonly Step[],
  minutesMax: number,
  run: (step: Step) => Promise<Outcome>,
): Promise<{ ran: (Step & Outcome)[]; left: Step[] }> {
  const ran: (Step & Outcome)[] = [];
  const left: Step[] = [];
  let tookMinutes = 0;
  let expectedMinutes = 0;
  for (const step of steps) {
    // Machines differ in speed, and the steps so far show how slow this one is.
    const slowdown = tookMinutes > expectedMinutes ? tookMinutes / expectedMinutes : 1;
    if (tookMinutes + slowdown * step.minutes > minutesMax) {
      left.push(step);
      continue;
    }
    const outcome = await run(step);
    ran.push({ ...step, ...outcome });
    tookMinutes += outcome.tookMinutes;
    expectedMinutes += step.minutes;
  }
  return { ran, left };
}
