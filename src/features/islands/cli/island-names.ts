/** From the names that people give islands to backend hashes, and back. */
import { LockdTransportError } from "../../../api/errors.ts";
import { shortHash } from "../../../api/island-name.ts";
import type { IslandsStatus } from "../../../api/islands.ts";
import { nearest } from "../../../api/nearest.ts";
import { UsageError } from "../../../api/usage-error.ts";
import { type ConnectInput, clientConfig } from "../../../cli/connection/mode.ts";
import { describeFailure, withoutSecrets } from "../../../platform/text.ts";
import { uniqueName } from "../api/island-health.ts";
import { type NamedIsland, namedIslands, urlsOf } from "./cluster-names.ts";
import { connectIsland } from "./named-islands.ts";

/** The fewest leading characters that may stand for a hash. */
const prefixLengthMin = 4;

export async function islandsByName(input: ConnectInput): Promise<readonly NamedIsland[]> {
  return namedIslands(await clientConfig(input), input.env);
}

export function islandAt(all: readonly NamedIsland[], endpoint: string): NamedIsland | undefined {
  return all.find(({ endpoints }) => urlsOf(endpoints).includes(endpoint));
}

/** An island or another resource manager, and where it listens. */
export interface KnownBackend {
  readonly backendHash: string;
  /** The name that the cluster has for it. */
  readonly name?: string | undefined;
  readonly endpoints: readonly string[];
}

export class IslandNames {
  readonly #named: readonly NamedIsland[];
  readonly #backends: readonly KnownBackend[];

  constructor(named: readonly NamedIsland[], backends: readonly KnownBackend[]) {
    this.#named = named;
    this.#backends = backends;
  }

  /**
   * @param view `queried` holds the endpoints that `status` was requested from, perhaps a proxy's
   */
  static async of(
    input: ConnectInput,
    view: { status: IslandsStatus; queried?: string | undefined; others?: readonly KnownBackend[] },
  ): Promise<IslandNames> {
    const { status, queried, others = [] } = view;
    const islands = status.islands.map(({ backendHash, name, endpoint, endpoints }) => {
      return {
        backendHash,
        name,
        endpoints: endpoints ?? (endpoint === undefined ? [] : [endpoint]),
      };
    });
    // With several endpoints it is unknown which one responded, and they may be of different
    // islands.
    const urls = urlsOf(queried);
    const own = { backendHash: status.backendHash, endpoints: urls.length === 1 ? urls : [] };
    const all = [...islands, own, ...others].filter(({ backendHash }) => backendHash !== "");
    return new IslandNames(await islandsByName(input), all);
  }

  get hasNames(): boolean {
    return this.#named.length > 0;
  }

  nameOf(backendHash: string): string | undefined {
    const name = uniqueName({ islands: this.#backends }, backendHash);
    return name ?? this.#named.find((island) => this.#hashOf(island) === backendHash)?.name;
  }

  /** The name, or else the beginning of the hash. */
  label(backendHash: string): string {
    return this.nameOf(backendHash) ?? shortHash(backendHash);
  }

  /** `eu (https://eu:9341)`, or the endpoint alone. */
  server(endpoint: string): string {
    const name = this.#nameAt(endpoint);
    return name === undefined ? endpoint : `${name} (${endpoint})`;
  }

  /**
   * Replaces the hashes and endpoints in a server's message by the user's names for the islands.
   */
  inText(text: string): string {
    const mention = /island ([\w-]+)(?: \(https?:[^\s)]+\))?|https?:\/\/[^\s,;)]+/g;
    const named = text.replace(mention, (found, word: string | undefined) => {
      if (word === undefined) return this.#nameAt(found) ?? found;
      const known = this.#backends.find(
        ({ backendHash, name }) => name === word || shortHash(backendHash) === word,
      );
      return (known && this.nameOf(known.backendHash)) ?? found;
    });
    // The server may have written `eu (https://eu:9341)`.
    return named.replace(/(?<![\w-])([\w-]+) \(\1\)/g, "$1");
  }

  /**
   * The backend hash for a name, an endpoint, a hash or a hash prefix; undefined if nothing
   * matches. If a named island has no known endpoint, its server is asked for the hash.
   * @throws UsageError when several match, or that server does not report it; transport errors
   */
  async find(text: string, input: ConnectInput): Promise<string | undefined> {
    const named = this.#named.find(({ name }) => name === text);
    const ofCluster = this.#backends.filter(({ name }) => name === text);
    // A context without a server of its own may only refer to the cluster's island.
    if (named !== undefined && (named.endpoints !== undefined || ofCluster.length === 0)) {
      return this.#hashOf(named) ?? (await askHash(input, text));
    }
    if (ofCluster.length > 1) {
      const all = ofCluster.map(({ backendHash }) => shortHash(backendHash)).join(", ");
      throw new UsageError(`several islands are named "${text}"; use one of their hashes: ${all}`);
    }
    if (ofCluster[0] !== undefined) return ofCluster[0].backendHash;
    const fitting = this.#hashesFor(text);
    if (fitting.length === 0) return this.#hashAt(urlsOf(text));
    if (fitting.length === 1) return fitting[0];
    throw new UsageError(`several backend hashes begin with "${text}": ${fitting.join(", ")}`);
  }

  /** True if `find` takes the text for an address, because no name or hash matches. */
  isAddress(text: string): boolean {
    const isName = [...this.#named, ...this.#backends].some(({ name }) => name === text);
    return !isName && this.#hashesFor(text).length === 0;
  }

  /** As `find`. @throws UsageError also when nothing fits */
  async hashOf(text: string, input: ConnectInput): Promise<string> {
    const hash = await this.find(text, input);
    if (hash === undefined) throw this.unknown(text);
    return hash;
  }

  unknown(text: string): UsageError {
    const labels = [...new Set(this.#backends.map(({ backendHash }) => this.label(backendHash)))];
    const near = nearest(text, [...labels, ...this.#named.map(({ name }) => name)]);
    const hint = near === undefined ? `known are ${labels.join(", ")}` : `did you mean "${near}"?`;
    return new UsageError(
      `"${withoutSecrets(text)}" is no name, endpoint or backend hash of an island; ${hint}`,
    );
  }

  #hashesFor(text: string): readonly string[] {
    const hashes = [...new Set(this.#backends.map(({ backendHash }) => backendHash))];
    if (hashes.includes(text)) return [text];
    if (text.length < prefixLengthMin) return [];
    return hashes.filter((hash) => hash.startsWith(text.toLowerCase()));
  }

  #nameAt(endpoint: string): string | undefined {
    // A store that was replaced at this address is still listed, but has lost its name.
    const there = this.#backends.filter(({ endpoints }) => endpoints.includes(endpoint));
    const [name] = there.flatMap(({ backendHash }) => this.nameOf(backendHash) ?? []);
    return name ?? islandAt(this.#named, endpoint)?.name;
  }

  #hashOf({ backendHash, endpoints }: NamedIsland): string | undefined {
    return backendHash ?? this.#hashAt(urlsOf(endpoints));
  }

  #hashAt(urls: readonly string[]): string | undefined {
    const at = this.#backends.find(({ endpoints }) => endpoints.some((one) => urls.includes(one)));
    return at?.backendHash;
  }
}

async function askHash(input: ConnectInput, name: string): Promise<string> {
  const { lockd } = await connectIsland(input, name);
  try {
    return (await lockd.islands.status({})).backendHash;
  } catch (error) {
    if (error instanceof LockdTransportError && !error.fatal) {
      const text = `island "${name}" does not respond (${describeFailure(error).detail})`;
      throw new LockdTransportError("transport", text, { endpoints: error.endpoints });
    }
    throw new UsageError(
      `island "${name}" does not tell its backend hash (${describeFailure(error).detail}); ` +
        `name it by the hash that lockd tc list shows, or set client.islands.${name}.backend-hash`,
      error,
    );
  } finally {
    await lockd.close();
  }
}
