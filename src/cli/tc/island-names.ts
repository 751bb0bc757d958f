// Forwarding

export { IslandNames, islandsByName } from "../connection/island-names.ts";
