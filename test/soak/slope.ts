/** Pure functions that estimate memory growth from samples. */

export interface Sample {
  /** Milliseconds since the load began. */
  readonly atMs: number;
  readonly bytes: number;
}

/** Share of the run that is ignored while caches fill and code is compiled. */
const warmUpShare = 0.3;

const hourMs = 3_600_000;

/**
 * Growth per hour as a percentage of the mean, from a least-squares fit of the samples after the
 * warm-up; undefined when there are too few.
 */
export function slopePerHour(samples: readonly Sample[]): number | undefined {
  const points = warmed(samples);
  if (points.length < 3) return undefined;
  const meanAt = mean(points.map(({ atMs }) => atMs));
  const meanBytes = mean(points.map(({ bytes }) => bytes));
  let covariance = 0;
  let variance = 0;
  for (const { atMs, bytes } of points) {
    covariance += (atMs - meanAt) * (bytes - meanBytes);
    variance += (atMs - meanAt) ** 2;
  }
  return variance === 0 ? undefined : ((covariance / variance) * hourMs * 100) / meanBytes;
}

/** The ratio of the later half's median to the earlier half's. */
export function growth(samples: readonly Sample[]): number {
  const bytes = warmed(samples).map((sample) => sample.bytes);
  const half = Math.floor(bytes.length / 2);
  return median(bytes.slice(half)) / median(bytes.slice(0, half));
}

/** The median and the growth, such as "heap 21.5 MiB (0.3 %/h)". */
export function describeMemory(name: string, samples: readonly Sample[]): string {
  const mib = (median(samples.map(({ bytes }) => bytes)) / 2 ** 20).toFixed(1);
  return `${name} ${mib} MiB (${slopePerHour(samples)?.toFixed(1) ?? "?"} %/h)`;
}

export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  return sorted[Math.floor(sorted.length / 2)] ?? Number.NaN;
}

function warmed(samples: readonly Sample[]): readonly Sample[] {
  const end = samples.at(-1)?.atMs ?? 0;
  return samples.filter(({ atMs }) => atMs >= end * warmUpShare);
}

function mean(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length;
}
