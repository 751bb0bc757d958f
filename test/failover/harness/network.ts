/** The links between servers: one proxy for each caller and callee. Clients use none of them. */
import path from "node:path";
import { type ProxyFault, TcpProxy } from "../../support/tcp-proxy.ts";

interface Addressed {
  readonly url: string;
}

/** One server or several. */
type Side = Addressed | readonly Addressed[];

interface Link {
  readonly from: string;
  readonly to: string;
  readonly proxy: TcpProxy;
  isCut: boolean;
}

const portOf = (url: string): number => Number(new URL(url).port);

export class Network {
  /** The Node.js options that make a server use its proxies, together with `envOf`. */
  static readonly nodeOptions = [
    "--require",
    path.join(import.meta.dirname, "through-proxies.cjs"),
  ];
  readonly #links: Link[] = [];

  async connect(urls: readonly string[]): Promise<void> {
    for (const from of urls) {
      for (const to of urls.filter((url) => url !== from)) {
        this.#links.push({ from, to, proxy: await TcpProxy.before(to), isCut: false });
      }
    }
  }

  envOf(url: string): Record<string, string> {
    const links = this.#links.filter(({ from }) => from === url);
    const ports = links.map(({ to, proxy }) => [portOf(to), portOf(proxy.url)]);
    return { TEST_PROXY_PORTS: JSON.stringify(Object.fromEntries(ports)) };
  }

  /**
   * One way: calls from `callers` no longer reach `callees`, whose own calls still work. With
   * "stall" a call gets silence, as behind a firewall that drops packets; with "reset" it fails.
   */
  cut(callers: Side, callees: Side, fault: ProxyFault = "stall"): void {
    const isIn = (side: Side, url: string) => [side].flat().some((one) => one.url === url);
    for (const link of this.#links) {
      if (!isIn(callers, link.from) || !isIn(callees, link.to)) continue;
      link.isCut = true;
      link.proxy.decide = () => fault;
    }
  }

  /** Both ways. */
  partition(one: Side, other: Side, fault: ProxyFault = "stall"): void {
    this.cut(one, other, fault);
    this.cut(other, one, fault);
  }

  /** Ends all cuts. The connections of a cut link are reset, because they have lost bytes. */
  heal(): void {
    for (const link of this.#links.filter(({ isCut }) => isCut)) {
      link.isCut = false;
      link.proxy.decide = () => undefined;
      link.proxy.reset();
    }
  }

  async close(): Promise<void> {
    await Promise.all(this.#links.splice(0).map(({ proxy }) => proxy.close()));
  }
}
