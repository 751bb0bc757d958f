import { note } from "../cli/output/output.ts";
import { MultiIslandCommand } from "../features/islands/cli/command-parts.ts";
import {
  noteEnd,
  printKeys,
  queryFlags,
  queryInput,
  writeRows,
} from "../features/query/cli/query.ts";
import { oddTimeNote } from "../features/query/client/odd-times.ts";
import { QueryPages } from "../features/query/client/query-pages.ts";

export default class Query extends MultiIslandCommand {
  static override summary = "Find keys, or whole documents, by what is in them";
  static override usage = "query SELECTOR... [FLAGS]";
  static override description =
    'Several selectors must all hold; "" stands for everything. Prints the first 100 keys; with ' +
    "--documents the documents, one a line. --all, --file and --directory give all of them.";
  static override examples = [
    "lockd query '/status=open' '/n>=10'",
    "lockd query 'in{field=/env,any=dev|stage}' -o text",
    "lockd query '' --directory backup",
    "lockd query 'icontains{field=/.../msg,value=timeout}' -d --rows | jq .key",
  ];
  static override strict = false;
  static override flags = queryFlags;

  override async run(): Promise<void> {
    const { flags, argv } = await this.parse(Query);
    const { request, documents, rowsMax, wantsAll, mistakes } = queryInput(flags, argv);
    const call = this.interruptibleCall();
    const { file, directory, rows } = flags;
    const asMeta = flags["print-meta"];
    const type = flags.output === "text" && !flags.json ? "text" : "json";
    await this.onIslands(documents ? "lines" : type, async () => {
      const warnings = new Set(mistakes);
      const input = asMeta ? { ...this.input, warnings } : this.input;
      const { lockd, worksInline } = await this.connect(input);
      // Inline, no server updates the index in the background, so the query has to.
      const refresh = request.refresh ?? (worksInline() ? "wait_for" : undefined);
      const pages = new QueryPages(lockd.queries, { ...request, refresh }, rowsMax, call);
      if (documents) await writeRows(pages.documents(), { file, directory, rows });
      else await printKeys(pages, { type, file });
      noteEnd(pages.end, { asMeta, wantsAll }, [...warnings]);
      // With --print-meta, stderr is JSON.
      if (asMeta || request.cursor !== undefined) return;
      const odd = await oddTimeNote(lockd.queries, request, call, pages.rows > 0);
      if (odd !== undefined) note(odd);
    });
  }
}
