/** Limits shared by several parts of the dashboard. */

/** Polling faster would load the server without showing a person anything more. */
export const refreshMsMin = 250;

/** A slower poll counts as failed, so that a hung server shows as unreachable. */
export const pollTimeoutMs = 5_000;

/**
 * On a directory, the pause after a count, and after a search for events, is this multiple of its
 * time. Both together then take about as much CPU time as the rest of an idle dashboard.
 */
export const pausePerCount = 100;

/** Leases per poll; the server returns at most 200. Further leases are fetched page by page. */
export const leasesPerPoll = 200;

/** Stored keys that are loaded at once. */
export const storedKeysPerPage = 500;

/** Messages, dead letters, queues or transactions that one call reads. */
export const rowsPerPage = 100;

/** Characters in a filter or a confirmation. */
export const inputCharactersMax = 200;

/** Characters in the command line, which must take the longest key with its namespace. */
export const commandCharactersMax = 700;

/** Servers side by side. */
export const serversMax = 16;
