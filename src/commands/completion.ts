import { BaseCommand } from "../cli/base-command.ts";
import { completionScripts } from "../cli/completion/scripts.ts";
import { requiredArg } from "../cli/flags.ts";
import { writeOut } from "../cli/output/output.ts";

export default class Completion extends BaseCommand {
  static override summary = "Print the shell script that completes commands, flags and names";
  static override description =
    "Names of keys, queues, namespaces, transactions, attachments and contexts come from the " +
    "server or store that the command would use; they are left out if that takes more than 150 " +
    "ms.\n" +
    "bash and zsh: put the eval line into ~/.bashrc or ~/.zshrc (after compinit).";
  static override examples = [
    'eval "$(lockd completion bash)"',
    'eval "$(lockd completion zsh)"',
    "lockd completion fish >~/.config/fish/completions/lockd.fish",
  ];
  static override args = {
    shell: requiredArg("bash, zsh or fish", { options: Object.keys(completionScripts) }),
  };

  override async run(): Promise<void> {
    const { args } = await this.parse(Completion);
    await writeOut(completionScripts[args.shell as keyof typeof completionScripts]);
  }
}
