/** What a queue's summary says about its workers and its running jobs. */

/** A worker that neither waits nor holds a message still counts for so long after its last call. */
export const workerAbsenceSecondsMax = 60;

export interface WorkerCount {
  /**
   * The owner names that wait for a message, hold one, or have asked for one or settled one in the
   * last minute. Absent: unknown.
   */
  readonly workers?: number | undefined;
  /** There may be more: other processes use the store too, or the server has only just got it. */
  readonly workersAtLeast?: true | undefined;
}

/** The jobs that have run for ten visibility timeouts and at least a minute, and the longest. */
export interface LongJobs {
  readonly count: number;
  readonly messageId: string;
  readonly owner: string;
  readonly runningSeconds: number;
}

export interface QueueActivity extends WorkerCount {
  /** Seconds since the oldest delivery in flight began; absent if there is none. */
  readonly runningSeconds?: number | undefined;
  readonly longJobs?: LongJobs | undefined;
  /** For how long a message could have been delivered while no worker was seen. */
  readonly unservedSeconds?: number | undefined;
}
