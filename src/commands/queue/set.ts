import { UsageError } from "../../api/usage-error.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { Flags } from "../../cli/flags.ts";
import { configure, onlyQueue, operateFlags } from "../../cli/queue/operate.ts";
import { queueArgs } from "../../cli/queue/queue-input.ts";

export default class QueueSet extends BaseCommand {
  static override summary = "Limit how fast a queue delivers, to all consumers together";
  static override description =
    "Deliveries are spread evenly: 100/m is one every 0.6 s. Redeliveries count too. The rate " +
    "survives restarts, and lockd queue ls shows it.";
  static override hiddenAliases = ["q:set"];
  static override examples = [
    "lockd queue set jobs --rate 100/m",
    "lockd queue set jobs --rate none",
  ];
  static override args = queueArgs;
  static override flags = {
    ...operateFlags,
    rate: Flags.string({ description: "deliveries in a period, such as 100/m or 5/10s; or none" }),
  };

  protected override async run(): Promise<void> {
    const { flags, argv } = await this.parse(QueueSet);
    const request = { ...onlyQueue(flags, argv), rate: flags.rate };
    if (!request.rate) throw new UsageError("--rate is required, for example 100/m or none");
    const { lockd } = await this.connect();
    await configure(lockd, flags, request, this.call);
  }
}
