/** `islands.json` in the config directory. Commands and the server may change it at any time. */
import { lstatSync } from "node:fs";
import path from "node:path";
import { endpointRule, normalEndpoint } from "../../../api/endpoints.ts";
import { checkIslandName } from "../../../api/island-name.ts";
import { isJsonObject } from "../../../api/json-text.ts";
import * as is from "../../../api/operations/fields.ts";
import { reasonOf, UsageError, unreadableFile } from "../../../api/usage-error.ts";
import { readText } from "../../../platform/bytes/text-encoding.ts";
import { withFileLock } from "../../../platform/files/file-lock.ts";
import { makeDurableDirectory } from "../../../platform/files/make-directory.ts";
import { replaceFile, writing } from "../../../platform/files/replace-file.ts";
import { readSmallFile } from "../../../platform/files/small-file.ts";
import { normalSerial } from "../../../security/certificate.ts";
import {
  emptyIslandList,
  type IslandList,
  type IslandListStore,
  type ListedServer,
  withServer,
} from "../ports/island-list.ts";

const serverList = is.listOf<ListedServer>({
  name: is.optionalText,
  endpoint: is.text,
  backendHash: is.optionalText,
  serials: { ...is.optionalTexts, omitEmpty: true },
  presented: { ...is.optionalTexts, omitEmpty: true },
  holdsCa: { ...is.optionalFlag, omitEmpty: true },
  clusterId: is.optionalText,
  epoch: is.optionalInteger,
});

const fields: is.Fields<IslandList> = {
  servers: serverList,
  revoked: is.texts,
  former: { ...serverList, optional: true, omitEmpty: true },
  left: { ...is.optionalFlag, omitEmpty: true },
  invited: { ...is.optionalFlag, omitEmpty: true },
};

export class IslandFile implements IslandListStore {
  readonly path: string;
  /** Called after `current` has changed, also if another process has changed the file. */
  onChange: ((list: IslandList) => void) | undefined;
  #current: IslandList;

  /** Reads the file; a missing one is an empty list. @throws UsageError if it is damaged */
  constructor(directory: string) {
    this.path = path.join(directory, "islands.json");
    this.#current = readList(this.path);
  }

  get current(): IslandList {
    return this.#current;
  }

  /**
   * Takes the directory's lock if there is something to write, so the caller must not hold it.
   * @throws UsageError, file_busy, file_unwritable
   */
  async change(change: (list: IslandList) => IslandList): Promise<IslandList> {
    const before = this.#adopt(readList(this.path));
    if (textOf(change(before)) === textOf(before)) return before;
    const directory = path.dirname(this.path);
    await writing(directory, () => makeDurableDirectory(directory, 0o700));
    return await withFileLock(directory, async () => {
      // Parsing first refuses a list with which the server could not start again.
      const after = parseList(textOf(change(readList(this.path))));
      await replaceFile(this.path, textOf(after));
      return this.#adopt(after);
    });
  }

  #adopt(list: IslandList): IslandList {
    if (textOf(list) === textOf(this.#current)) return this.#current;
    this.#current = list;
    this.onChange?.(list);
    return list;
  }
}

function textOf(list: IslandList): string {
  return `${JSON.stringify(is.writeFields(fields, list), undefined, 2)}\n`;
}

function readList(file: string): IslandList {
  let bytes: Uint8Array;
  try {
    // A dangling link is not a missing file: its target may be on an unmounted disk.
    if (lstatSync(file, { throwIfNoEntry: false }) === undefined) return emptyIslandList;
    bytes = readSmallFile(file);
  } catch (error) {
    throw unreadableFile(file, error);
  }
  try {
    return parseList(readText(bytes, "the file"));
  } catch (error) {
    const advice = "repair it, or replace it by a copy from another server of the cluster";
    throw new UsageError(`${file} is damaged: ${reasonOf(error)}; ${advice}`, error);
  }
}

function parseList(text: string): IslandList {
  const json: unknown = JSON.parse(text);
  const {
    servers,
    revoked,
    former = [],
    left,
    invited,
  } = isJsonObject(json) ? json : ({} as is.Json);
  if (!Array.isArray(servers)) throw new Error('"servers" must be a list');
  if (!Array.isArray(former)) throw new Error('"former" must be a list');
  const list: IslandList = {
    servers: [],
    revoked: serialsIn(revoked, "revoked"),
    left: left === true,
    invited: invited === true,
    former: former.map(parseServer),
  };
  return servers.map(parseServer).reduce(withServer, list);
}

function parseServer(entry: unknown): ListedServer {
  const json = isJsonObject(entry) ? entry : {};
  const text = (key: string): string | undefined => {
    const value = json[key];
    if (value === undefined || typeof value === "string") return value;
    throw new Error(`"${key}" must be a string`);
  };
  const endpoint = normalEndpoint(text("endpoint") ?? "");
  if (endpoint === undefined) throw new Error(`each "endpoint" must be ${endpointRule}`);
  const { epoch } = json;
  if (epoch !== undefined && typeof epoch !== "number") throw new Error('"epoch" must be a number');
  const name = text("name");
  return {
    endpoint,
    epoch,
    backendHash: text("backend_hash"),
    clusterId: text("cluster_id"),
    name: name === undefined ? undefined : checkIslandName(name, "the name"),
    serials: serialsIn(json.serials, "serials"),
    presented: serialsIn(json.presented, "presented"),
    holdsCa: json.holds_ca === true,
  };
}

function serialsIn(value: unknown = [], key: string): readonly string[] {
  const refuse = (): never => {
    throw new Error(`"${key}" must be a list of hexadecimal serials`);
  };
  if (!Array.isArray(value)) return refuse();
  return value.map((one) => (typeof one === "string" && normalSerial(one)) || refuse());
}
