/**
 * The parts that only a server with `--self` runs. It hands them to its engine, so that a command,
 * which starts an engine for one call, does not load them.
 */
import { Island } from "../consensus/island.ts";
import { askAround } from "./ask-around.ts";
import { InDoubtResolver } from "./in-doubt-resolver.ts";

export const islandCode = { Island, InDoubtResolver, askAround };

export type IslandCode = typeof islandCode;
