/** Machines with a config directory each, whose servers run in this process. */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import type { ConnectionOptions } from "node:tls";
import type { TestContext } from "vitest";
import { freePort } from "../../../../../examples/support/free-port.ts";
import { enrolClient, enrolServer } from "../../../../../src/features/islands/client/enrol.ts";
import {
  createFirstIsland,
  createInvitation,
  type InvitationOptions,
} from "../../../../../src/features/islands/client/invite.ts";
import { newKey } from "../../../../../src/features/islands/security/enrolled-bundles.ts";
import { newcomerName } from "../../../../../src/features/islands/security/invitations.ts";
import {
  parseToken,
  publicKeyText,
  type Token,
} from "../../../../../src/features/islands/security/token.ts";
import { IslandFile } from "../../../../../src/features/islands/storage/island-file.ts";
import type { ScheduledCall } from "../../../../../src/ports/clock.ts";
import { issueSelfSigned } from "../../../../../src/security/issue.ts";
import { Http2Client, presenting } from "../../../../server/tls-clients.ts";
import { Fleet, type Settings, SkippingClock } from "../../../../support/fleet.ts";

export const dayMs = 24 * 3_600_000;
export const enrolPath = "/v1/tc/enroll";

/** Lets a test start the server's next periodic check of invitations and certificates. */
export class CheckClock extends SkippingClock {
  #check: (() => void) | undefined;
  #idle = Promise.withResolvers<void>();

  override schedule(delayMs: number, run: () => void): ScheduledCall {
    if (delayMs !== 10 * 60_000) return super.schedule(delayMs, run);
    this.#check = run;
    this.#idle.resolve();
    return { cancel() {} };
  }

  /** Resolves when the check that is running has ended. */
  idle(): Promise<void> {
    return this.#idle.promise;
  }

  async check(): Promise<void> {
    await this.idle();
    this.#idle = Promise.withResolvers();
    this.#check?.();
    await this.idle();
  }
}

export type Machine = Awaited<ReturnType<typeof machine>>;

export async function machine(context: TestContext, name: string) {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-enrolment-"));
  context.onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  const self = `https://127.0.0.1:${await freePort()}`;
  const at = (file: string): string => path.join(directory, file);
  const text = (file: string): string => readFileSync(at(file), "utf8");
  const clock = new CheckClock();
  return {
    directory,
    self,
    at,
    text,
    clock,
    files: () =>
      readdirSync(directory, { recursive: true, withFileTypes: true })
        .filter((entry) => entry.isFile() && entry.name !== ".lockd.lock")
        .map((entry) => path.relative(directory, path.join(entry.parentPath, entry.name)))
        .sort(),
    list: () => new IslandFile(directory).current,
    init: (nowMs = Date.now()) => createFirstIsland({ directory, name, self, nowMs }),
    async serve(settings: Settings = {}) {
      const usual = {
        store: "mem://",
        listen: new URL(self).host,
        self,
        "island-name": name,
        "tc-allow-default-ca": "true",
        "tc-require-spiffe": "true",
        "ha-lease-ttl": "20m",
      };
      const env = { LOCKD_CONFIG_DIR: directory };
      const server = await new Fleet(context, clock).start({ ...usual, ...settings }, { env });
      await clock.idle();
      return server;
    },
    async invite(kind: Token["kind"], invited: string, more: Partial<InvitationOptions> = {}) {
      const options = { directory, endpoint: self, kind, name: invited, nowMs: clock.wallMs() };
      const { token } = await createInvitation({ ...options, ...more });
      return { ...parseToken(token), text: token };
    },
    join: (token: Token, more: Partial<Parameters<typeof enrolServer>[0]> = {}) =>
      enrolServer({ directory, token, self, ...more }),
    connect: (token: Token) => enrolClient({ directory, token, fileFor: () => at("client.pem") }),
    presenting: (file: string) => presenting({ pem: text(file) }),
    http2(tls: ConnectionOptions): Http2Client {
      const client = new Http2Client(self, tls);
      context.onTestFinished(() => client.session.destroy());
      return client;
    },
  };
}

/** The island eu, which has the CA, and a second machine. */
export async function invitingIsland(context: TestContext, settings: Settings = {}) {
  const eu = await machine(context, "eu");
  const us = await machine(context, "us");
  await eu.init();
  return { eu, us, server: await eu.serve(settings) };
}

/** What the holder of a token presents. */
export async function invited({ key }: Pick<Token, "key">): Promise<ConnectionOptions> {
  const terms = { commonName: newcomerName, nowMs: Date.now(), validForMs: dayMs };
  const cert = String(await issueSelfSigned(key, terms));
  return { cert, key: key.export({ type: "pkcs8", format: "pem" }), rejectUnauthorized: false };
}

export const freshKey = (): string => publicKeyText(newKey());

export const serverRequest = (self: string) => ({
  public_key: freshKey(),
  tc_public_key: freshKey(),
  self,
});
