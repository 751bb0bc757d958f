import { BaseCommand } from "../cli/base-command.ts";
import { note } from "../cli/output/output.ts";
import { endText, printDocuments, printKeys, queryFlags, queryInput } from "../cli/query/query.ts";

export default class Query extends BaseCommand {
  static override summary = "Find keys, or whole documents, by what is in them";
  static override usage = "query SELECTOR... [FLAGS]";
  static override description =
    'Several selectors must all hold; "" stands for everything. Prints one page of keys; with ' +
    "--documents the documents, one a line. --print-meta tells the cursor of the next page.";
  static override examples = [
    "lockd query '/status=open' '/n>=10'",
    "lockd query 'in{field=/env,any=dev|stage}' -o text",
    "lockd query '' --directory backup --limit 1000",
    "lockd query 'icontains{field=/.../msg,value=timeout}' -d --rows | jq .key",
  ];
  static override strict = false;
  static override flags = queryFlags;

  protected override async run(): Promise<void> {
    const { flags, argv } = await this.parse(Query);
    const { request, documents } = queryInput(flags, argv);
    const call = this.interruptibleCall();
    const { file, directory, rows } = flags;
    const type = flags.output === "text" && !flags.json ? "text" : "json";
    await this.onIslands(documents ? "lines" : type, async () => {
      const { lockd, worksInline } = await this.connect();
      // Inline, no server updates the index in the background, so the query has to.
      const refresh = request.refresh ?? (worksInline() ? "wait_for" : undefined);
      const asked = { request: { ...request, refresh }, call };
      const end = documents
        ? await printDocuments(lockd, asked, { file, directory, rows })
        : await printKeys(lockd, asked, { type, file });
      const wantsAll = flags.limit === undefined || directory !== undefined;
      if (flags["print-meta"]) note(endText(end));
      else if (wantsAll && end?.cursor !== undefined)
        note("there are more; see --limit and --cursor");
    });
  }
}
