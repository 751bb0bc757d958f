import { BaseCommand } from "../../cli/base-command.ts";
import { readContexts } from "../../cli/connection/contexts.ts";
import { contextListJson, contextListText } from "../../cli/context.ts";
import { writeList } from "../../cli/output/output.ts";

const noContexts = "no contexts; make one with lockd context add NAME --server URL";

export default class ContextList extends BaseCommand {
  static override summary = "List the contexts; * marks the one in effect";
  static override description =
    "A context is a named set of connection settings: a server, an island or a store, a " +
    "namespace, limits. They are stored in <config-dir>/contexts.json, readable by you only.";
  static override hiddenAliases = ["context:ls"];
  static override examples = ["lockd context list", "lockd context list --json"];

  override async run(): Promise<void> {
    const { flags } = await this.parse(ContextList);
    const file = readContexts(process.env);
    const current = flags.context?.trim() || file.current;
    const json = contextListJson(file, current);
    await writeList(flags, json, contextListText(file, current), noContexts);
  }
}
