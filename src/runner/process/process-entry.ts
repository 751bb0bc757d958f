/** A process and its command line. */
export interface ProcessCommand extends Pick<ProcessEntry, "pid" | "parent"> {
  readonly command: string;
}

/** A process, as /proc or `ps` shows it. */
export interface ProcessEntry {
  readonly pid: number;
  readonly parent: number;
  readonly group: number;
  readonly session: number;
  /** The program's name, truncated by the system. */
  readonly name: string;
  /** Distinguishes processes with the same id. Its unit depends on the system. */
  readonly startTime: number;
  /** Ended, and only waiting for its parent to notice. */
  readonly zombie: boolean;
  /** In an uninterruptible system call. */
  readonly blocked: boolean;
}
