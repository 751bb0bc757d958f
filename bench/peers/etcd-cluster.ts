/** Three members of etcd with default timings, whose links to each other can be cut. */
import { type ChildProcess, spawn } from "node:child_process";
import type { Socket } from "node:net";
import { freePort } from "../../examples/support/free-port.ts";
import { TcpProxy } from "../../test/support/tcp-proxy.ts";
import { owned, scratchDirectory } from "../support/children.ts";

/**
 * A member holds a write for a lost leader for 7 s. A client that gives up this early and repeats
 * the write sees the shortest gap that etcd can offer.
 */
const callMsMax = 250;

export interface EtcdMember {
  readonly url: string;
  readonly child: ChildProcess;
  /** The other members call it through this proxy. */
  readonly proxy: TcpProxy;
}

const freeUrl = async (): Promise<string> => `http://127.0.0.1:${await freePort()}`;

export async function startEtcdCluster(): Promise<readonly EtcdMember[]> {
  const planned = [];
  for (const name of ["a", "b", "c"]) {
    const url = await freeUrl();
    const peerUrl = await freeUrl();
    planned.push({ name, url, peerUrl, proxy: await TcpProxy.before(peerUrl) });
  }
  const all = planned.map(({ name, proxy }) => `${name}=${proxy.url}`).join();
  return planned.map(({ name, url, peerUrl, proxy }) => {
    const words = [
      "--name",
      name,
      "--data-dir",
      scratchDirectory(),
      "--initial-cluster",
      all,
      "--listen-client-urls",
      url,
      "--advertise-client-urls",
      url,
      "--listen-peer-urls",
      peerUrl,
      "--initial-advertise-peer-urls",
      proxy.url,
    ];
    return { url, proxy, child: owned(spawn("etcd", words, { stdio: "ignore" })) };
  });
}

/** A call through the JSON gateway. @throws unless it succeeds in time */
export async function callEtcd({ url }: EtcdMember, route: string, body: object): Promise<unknown> {
  const signal = AbortSignal.timeout(callMsMax);
  const response = await fetch(url + route, { method: "POST", body: JSON.stringify(body), signal });
  if (!response.ok) throw new Error(`etcd: ${await response.text()}`);
  return await response.json();
}

/** The member's own id and that of its leader, in decimal. */
export async function etcdStatus(member: EtcdMember): Promise<{ id: string; leader?: string }> {
  const status = await callEtcd(member, "/v3/maintenance/status", {});
  const { header, leader } = status as { header: { member_id: string }; leader?: string };
  return { id: header.member_id, ...(leader !== undefined && { leader }) };
}

/**
 * Makes the proxies note who calls, which a member says in a header of each request. The result
 * drops all calls to `member` and, if `callerId` is given, all calls from that member.
 */
export function cuttable(members: readonly EtcdMember[]) {
  const callers = new WeakMap<Socket, bigint>();
  let cut: { member: EtcdMember; callerId: bigint | undefined } | undefined;
  for (const member of members) {
    member.proxy.decide = (direction, chunk, client) => {
      const [, id] = /X-Server-From: (\w+)/.exec(chunk.toString("latin1")) ?? [];
      if (direction === "request" && id !== undefined) callers.set(client, BigInt(`0x${id}`));
      const isFromCut = cut?.callerId !== undefined && callers.get(client) === cut.callerId;
      return cut?.member === member || isFromCut ? "stall" : undefined;
    };
  }
  return (member: EtcdMember, callerId?: string): void => {
    cut = { member, callerId: callerId === undefined ? undefined : BigInt(callerId) };
  };
}
