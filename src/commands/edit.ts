import { BaseCommand } from "../cli/base-command.ts";
import { Flags } from "../cli/flags.ts";
import {
  editDocument,
  mutationArgs,
  mutationWords,
  noteMistakes,
} from "../features/query/cli/mutations.ts";

export default class Edit extends BaseCommand {
  static override summary = "Change parts of a JSON file, without any store or server";
  static override description =
    "Applies LQL mutations to a JSON object from a file, or from stdin to stdout. A file that is " +
    "empty or missing counts as an empty object.";
  static override usage = "edit MUTATION... [FLAGS]";
  static override examples = [
    "lockd edit -f settings.json '/retries=3' 'rm:/legacy'",
    "echo '{\"n\":1}' | lockd edit '/n++'",
  ];
  static override strict = false;
  static override args = mutationArgs;
  static override flags = {
    data: Flags.string({ char: "d", description: "the object as text; the result is printed" }),
    file: Flags.string({ char: "f", description: "the file to change; made when it is missing" }),
    type: Flags.string({
      options: ["auto", "json"],
      default: "auto",
      description: "form of the document; JSON is the only one",
    }),
  };

  override async run(): Promise<void> {
    const { flags, argv } = await this.parse(Edit);
    const input = mutationWords(argv as string[], "allow");
    await editDocument(flags.file, input.mutations, flags.data);
    noteMistakes(input);
  }
}
