/**
 * The parts that only a server with `--self` runs. It hands them to its engine, so that a command,
 * which starts an engine for one call, does not load them.
 */
import { Island } from "../island/island.ts";
import { askAround } from "./ask-around.ts";
import { Chaser } from "./chaser.ts";

export const islandCode = { Island, Chaser, askAround };

export type IslandCode = typeof islandCode;
