/** What a checker found: which promise was broken, where, and the operations that show it. */
export interface Violation {
  /** The check's number and name, such as "P03 linearizability", or just a short name. */
  readonly property: string;
  readonly key: string;
  readonly text: string;
  readonly atMs: number;
}
