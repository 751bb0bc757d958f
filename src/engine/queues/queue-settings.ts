/** The settings of queues that users can change, with their defaults. */
const queueDefaults = {
  /** Requests waiting for messages at once, over all queues. */
  consumersMax: 10_000,
  /** Milliseconds between polls of a queue that others may write to, and the maximum jitter. */
  pollMs: 3_000,
  pollJitterMs: 500,
  /** In place of `pollMs` while the store reports changes. */
  safetyPollMs: 5 * 60_000,
  /** Records per page of a scan. */
  pageSize: 128,
  /** False: poll although the store could report changes. */
  usesWatch: true,
};

export type QueueSettings = Readonly<typeof queueDefaults>;

export function queueSettings(overrides?: Partial<QueueSettings>): QueueSettings {
  return { ...queueDefaults, ...overrides };
}
