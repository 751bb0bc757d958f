/**
 * One run of clients, as a program: see load-in-child.ts.
 *
 * node bench/support/cycle-load.ts PID URL OPTIONS_AS_JSON
 * Prints the result as JSON.
 */
import { measuredAt } from "./children.ts";
import type { NamedLoad } from "./load-in-child.ts";
import { driveNamed } from "./named-cycles.ts";

const [pid, url = "", optionsJson = ""] = process.argv.slice(2);
const options = JSON.parse(optionsJson) as NamedLoad;
const server = measuredAt(Number(pid), url);
console.log(JSON.stringify(await driveNamed(server, options.cycle, options)));
