/** The part of the store port that tells which messages other processes have written. */

/** Only objects under this prefix, that of messages, are reported. */
export const recentPrefix = "m/";

/** `writtenSince` reaches back at least so many steps of write batches. */
export const recentWritesMin = 32_768;

export interface WrittenNames {
  /** In any order, perhaps repeated. Undefined if the store cannot tell: any may have changed. */
  readonly names: readonly string[] | undefined;
  /** Stands for now. Valid only for the same instance of the store. */
  readonly cursor: number;
}

export interface RecentWrites {
  /**
   * The names that any writer has put or deleted since `cursor`, under a `prefix` that begins with
   * {@link recentPrefix}. It gives all of them or no list, as for an undefined or an old cursor.
   * A read that begins afterwards sees these writes. Meant for stores that are not `exclusive`.
   * @throws StoreFailure
   */
  writtenSince?(prefix: string, cursor: number | undefined): Promise<WrittenNames>;
}
