import { BaseCommand } from "../cli/base-command.ts";
import { keyFlags, optionalArg, outputFlag } from "../cli/flags.ts";
import { formatOf, jsonText, note, writeOut } from "../cli/output/output.ts";
import { asLines } from "../cli/output/plain-text.ts";
import { noteOfDamage } from "../features/query/cli/query.ts";
import { allStoredKeys } from "../features/query/cli/stored-keys.ts";
import { firstGiven } from "../platform/values.ts";

export default class Ls extends BaseCommand {
  static override summary = "List the keys that have a state";
  static override description =
    "Prints all of them in one namespace, one a line, sorted by their bytes. States that are " +
    "hidden from queries are left out. `lockd top --once` lists the keys that are held, and " +
    "`lockd query` finds keys by what is in their states.";
  static override examples = ["lockd ls", "lockd ls users/ | head", "lockd ls -n orders --json"];
  static override args = { prefix: optionalArg("only keys that begin with this text") };
  static override flags = { namespace: keyFlags.namespace, output: outputFlag("text", "json") };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(Ls);
    const request = { namespace: firstGiven(flags.namespace), prefix: args.prefix ?? "" };
    const isJson = formatOf(flags) === "json";
    const { lockd } = await this.connect();
    const forJson: string[] = [];
    let isFirstPage = true;
    for await (const page of allStoredKeys(lockd.queries, request, this.call)) {
      noteOfDamage(page.metadata);
      if (isJson) forJson.push(...page.keys);
      else if (page.keys.length > 0) await writeOut(asLines(page.keys));
      else if (isFirstPage) note(noKeysText(page.namespace, request.prefix));
      isFirstPage = false;
    }
    if (isJson) await writeOut(jsonText(forJson));
  }
}

function noKeysText(namespace: string, prefix: string): string {
  const which = prefix === "" ? "key" : `key that begins with "${prefix}"`;
  return `no ${which} has a state in namespace ${namespace}; lockd top --once lists held keys`;
}
