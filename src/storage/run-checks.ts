/** Runs the checks of `verify store`, and records how each went. */

export interface StoreCheck {
  readonly name: string;
  readonly ok: boolean;
  readonly error?: string;
  /** A remark on a check that passed. */
  readonly info?: string;
  /** The store works, but this deserves attention. */
  readonly warning?: string;
  /** For the error or the warning, unless its text has the remedy. */
  readonly fix?: string;
}

export interface Warning {
  readonly warning: string;
  readonly fix: string;
}

/** Throws to fail, and may return a remark. */
export type Check = () => Promise<string | Warning | undefined>;

export type NamedCheck = readonly [name: string, check: Check];

/** The store answers, but lockd cannot rely on it. */
export class StoreUnfit extends Error {
  override readonly name = "StoreUnfit";
  readonly fix: string;

  constructor(message: string, fix: string) {
    super(message);
    this.fix = fix;
  }
}

export async function outcome(name: string, check: Check): Promise<StoreCheck> {
  try {
    const remark = await check();
    return { name, ok: true, ...(typeof remark === "string" ? { info: remark } : remark) };
  } catch (error) {
    const fix = error instanceof StoreUnfit ? { fix: error.fix } : {};
    return { name, ok: false, error: messageOf(error), ...fix };
  }
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/**
 * Runs all checks in order.
 * @param needs whether the check `name` is pointless once the check `failed` has failed
 */
export async function runChecks(
  checks: readonly NamedCheck[],
  needs: (name: string, failed: string) => boolean,
): Promise<StoreCheck[]> {
  const results: StoreCheck[] = [];
  for (const [name, check] of checks) {
    const broken = results.find((one) => !one.ok && needs(name, one.name));
    if (broken === undefined) results.push(await outcome(name, check));
    else results.push({ name, ok: false, error: `not tried, as ${broken.name} failed` });
  }
  return results;
}
