/** Follows the transcripts of docs/operations/islands.md on test hosts. */
import { expect, type TestContext } from "vitest";
import { serveBucket } from "../support/host-services.ts";
import { type Host, type HostOptions, hostsOf } from "../support/hosts.ts";
import { until } from "../support/until.ts";
import { pages } from "./pages.ts";
import { recipe } from "./recipe.ts";

type Hosts = Record<"eu" | "us" | "ap" | "pc", Host>;

interface Step {
  readonly heading: string;
  readonly name: keyof Hosts;
  readonly command: string;
  readonly shown: string;
}

function stepsOf(section: string): Step[] {
  const [heading = ""] = section.split("\n");
  const transcripts = section.match(/(?<=```console\n).*?(?=```)/gs) ?? [];
  return transcripts
    .flatMap((transcript) => transcript.split(/^(?=\w+\$ )/m))
    .map((step) => {
      const [, name, command = "", shown = ""] = /^(\w+)\$ ([^\n]*)\n(.*)$/s.exec(step) ?? [];
      return { heading, name: name as keyof Hosts, command, shown };
    });
}

const page = pages().get("docs/operations/islands.md") ?? "";
export const steps = page.split(/^## /m).flatMap(stepsOf);

/** Hides what differs between runs: tokens, hashes, counters, leader, version and column widths. */
function normalised(text: string): string {
  return text
    .replace(/(:\d+\/[ic])\S{8,}/g, "$1TOKEN")
    .replace(/\b[\da-f]{12}\b/g, "HASH")
    .replace(/^leader +(eu|us) \(\S+\), term \d+$/m, "leader")
    .replace(/^version +[\d.]+:/m, "version")
    .replace(/epoch \d+/, "epoch")
    .replace(/ +/g, " ")
    .trim();
}

/** Drops the note on the bucket's endpoint, and the log's warnings that a busy machine may add. */
function screenOf(output: string): string {
  const wholeLines = output.slice(0, output.lastIndexOf("\n") + 1).replaceAll("\r", "");
  return wholeLines.replace(/^(\{|.*AWS_ENDPOINT_URL_S3).*\n/gm, "");
}

const tokensIn = (text: string): string[] => text.match(/\S+:\d+\/[ic]\S{8,}/g) ?? [];

export class IslandsGuide {
  readonly hosts: Hosts;
  readonly #needsSelf: boolean;
  /** The real token for each shortened one on the page. */
  readonly #tokens = new Map<string, string>();

  private constructor(hosts: Hosts, needsSelf: boolean) {
    this.hosts = hosts;
    this.#needsSelf = needsSelf;
  }

  /** With other host names than the page's, the servers get `--self`, as the page advises. */
  static async onHosts(context: TestContext, options: HostOptions = {}): Promise<IslandsGuide> {
    const { s3, ...hosts } = await hostsOf(context, ["eu", "us", "ap", "pc", "s3"], {
      hostName: (name) => `${name}.example.org`,
      ...options,
    });
    const access = await serveBucket(context, s3);
    for (const server of [hosts.eu, hosts.us, hosts.ap]) server.profile.push(access);
    hosts.pc.write("transfer.sh", recipe("operations/islands.md", "Run a transaction"));
    return new IslandsGuide(hosts, options.hostName !== undefined);
  }

  /** Runs the transcripts of a section, which must print what it shows. Returns the last output. */
  async follow(heading: string): Promise<string> {
    const ofSection = steps.filter((step) => step.heading === heading);
    expect(ofSection, heading).not.toEqual([]);
    let output = "";
    for (const step of ofSection) {
      output = await this.#run(step);
      for (const [at, short] of tokensIn(step.shown).entries()) {
        this.#tokens.set(short, tokensIn(output)[at] ?? "");
      }
    }
    return output;
  }

  /** Follows "Add an island", and runs the printed command on `ap`. */
  async addThirdIsland(): Promise<void> {
    const command = (await this.follow("Add an island")).trim();
    const screen = await this.#serve("ap", command, 3);
    expect(screen).toContain("Island ap serves https://ap.example.org:9341.");
    expect(screen).toContain("Joined. Voters: eu, us, witness.");
  }

  async #run({ name, command, shown }: Step): Promise<string> {
    const line = command.replace(/\S+…\S+/, (short) => this.#tokens.get(short) ?? "");
    const check = async (): Promise<string> => {
      const output = /^lockd tc (init|join)/.test(line)
        ? await this.#serve(name, line, shown.trim().split("\n").length)
        : await this.hosts[name].output(line);
      expect(normalised(output), `${name}$ ${command}`).toBe(normalised(shown));
      return output;
    };
    // A list shows the last poll, so it is read again.
    return await (line.startsWith("lockd tc list") ? until(check) : check());
  }

  /** Starts a server on a terminal, and returns the screen once it has that many lines. */
  async #serve(name: keyof Hosts, command: string, lineCount: number): Promise<string> {
    const self = this.#needsSelf ? ` --self https://${name}.example.org:9341` : "";
    const { child, stdout } = this.hosts[name].startServer(command + self, { onTerminal: true });
    await until(() => {
      const screen = screenOf(stdout());
      if (child.exitCode !== null) return;
      expect(screen.split("\n").length, screen).toBeGreaterThan(lineCount);
    });
    return screenOf(stdout());
  }
}
