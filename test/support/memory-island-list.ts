import {
  emptyIslandList,
  type IslandList,
  type IslandListStore,
} from "../../src/features/islands/ports/island-list.ts";

/** A list of islands in memory. Give the same object to a restarted server. */
export function memoryIslandList(initial = emptyIslandList): IslandListStore {
  const store = {
    current: initial,
    async change(change: (list: IslandList) => IslandList): Promise<IslandList> {
      store.current = change(store.current);
      return store.current;
    },
  };
  return store;
}
