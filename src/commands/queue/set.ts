import { UsageError } from "../../api/usage-error.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { Flags } from "../../cli/flags.ts";
import { configure, onlyQueue, operateFlags } from "../../cli/queue/operate.ts";
import { queueArgs, secondsInput } from "../../cli/queue/queue-input.ts";

export default class QueueSet extends BaseCommand {
  static override summary = "Limit how fast a queue delivers, or keep the outcomes of its jobs";
  static override description =
    "Deliveries are spread evenly: 100/m is one every 0.6 s. Redeliveries count too. With " +
    "--keep, lockd queue wait and lockd queue show --finished find a finished job and its " +
    "result. The settings survive restarts, and lockd queue ls shows them.";
  static override hiddenAliases = ["q:set"];
  static override examples = [
    "lockd queue set jobs --rate 100/m",
    "lockd queue set jobs --rate none",
    "lockd queue set jobs --keep 24h",
  ];
  static override args = queueArgs;
  static override flags = {
    ...operateFlags,
    rate: Flags.string({ description: "deliveries in a period, such as 100/m or 5/10s; or none" }),
    keep: Flags.string({ description: "how long outcomes are kept, from 1s to 365d; or none" }),
  };

  override async run(): Promise<void> {
    const { flags, argv } = await this.parse(QueueSet);
    const { rate, keep } = flags;
    const keepSeconds = keep?.trim() === "none" ? 0 : secondsInput(keep, "--keep");
    const request = { ...onlyQueue(flags, argv), rate, keepSeconds };
    if (rate === "" || (rate ?? keep) === undefined) {
      throw new UsageError("--rate is required, for example 100/m or none; or --keep, such as 24h");
    }
    const { lockd } = await this.connect();
    await configure(lockd, flags, request, this.call);
  }
}
