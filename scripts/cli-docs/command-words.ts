/**
 * How a command line and its flags are spelled out, alike in the help and in docs/reference/cli.
 */
import { type ManifestCommand, type ManifestFlag, typed } from "./manifest.ts";

/** Flags of this group have a page of their own. */
const globalGroup = "GLOBAL";

/** What a flag's value is, by the flag's name; the first match counts, else its last word. */
const valueNames: readonly (readonly [RegExp, string])[] = [
  [/^(json-max|attachment-max|max-bytes|s3-encrypt.*|qrf-(memory|swap)-.*-limit)$/, "SIZE"],
  [/^qrf-.*-limit/, "N"],
  [/sas-token$/, "TOKEN"],
  [/(ttl|timeout|grace|delay|interval|window|duration|retention|runtime|wait|block|per)$/, "TIME"],
  [/^(visibility|extend|every|refresh|for|valid-for|idle-exit|linger|expires-unix)$/, "TIME"],
  [/^(limit|max|count|seconds|clients|parallel|priority|concurrency|prefetch|retries|slots)$/, "N"],
  [/(attempts|deliveries|token|version|bytes|consumers|streams|size|samples|ops|apply)$/, "N"],
  [/(threshold|multiplier|code)$/, "N"],
  [/^(config|jsonl|output|replace|ca|tls-(cert|key|ca))$|(^|-)(in|out|bundle|path)$/, "FILE"],
  [/(^|-)dir(ectory)?$/, "DIR"],
  [/(^|-)(endpoint|server|store|self|join)$/, "URL"],
  [/listen$/, "ADDRESS"],
  [/^(namespace|default-namespace|context|island|owner|queue|group|cn)$/, "NAME"],
  [/^(lease|state-lease|message|txn|after|commit|rollback)$/, "ID"],
  [/^(warning|critical)$/, "RANGE"],
  [/^if-match$/, "ETAG"],
  [/^(also|participant)$/, "KEY"],
  [/^(data|reason|filter)$/, "TEXT"],
  [/^attr$/, "NAME=TEXT"],
  [/^attr-json$/, "NAME=JSON"],
  [/^fingerprint$/, "HEX"],
  [/^s3-sse$/, "MODE"],
];

/** Names that mean something else in one command than the table says. */
const ownValueNames: Readonly<Record<string, string>> = {
  "run --limit": "TIME",
  "run --commit-on": "CODES",
  "serve --bootstrap": "DIR",
  "serve --ha": "MODE",
  "bench --only": "MEASURE",
  "query --refresh": "MODE",
  "queue:set --rate": "RATE",
  "watch --messages": "QUEUE",
  "auth:new:client --namespace": "RIGHTS",
  "subscribe --exec": "COMMAND",
  "txn:resolve --force": "ID",
};

function valueName(id: string, { name, options }: ManifestFlag): string {
  if (options !== undefined && options.join().length <= 16) return options.join("|");
  const [, known] = valueNames.find(([names]) => names.test(name)) ?? [];
  const general = options === undefined ? known : undefined;
  return ownValueNames[`${id} --${name}`] ?? general ?? name.replace(/.*-/, "").toUpperCase();
}

/** Such as `-n, --namespace NAME`. */
export function spelling(id: string, flag: ManifestFlag): string {
  const { name, char, type, allowNo } = flag;
  const long = allowNo && isOnByDefault(flag) ? `--[no-]${name}` : `--${name}`;
  const value = type === "option" ? ` ${valueName(id, flag)}` : "";
  return `${char === undefined ? "" : `-${char}, `}${long}${value}`;
}

function isOnByDefault({ default: value, description = "" }: ManifestFlag): boolean {
  return value === true || description.includes("default true");
}

/** A command that reads a variable itself, not through the parser, names it in the description. */
const namedVariable = / ?\[env: ([^\]]+)\]/;

export function variableOf({ env, description = "" }: ManifestFlag): string | undefined {
  return env ?? namedVariable.exec(description)?.[1];
}

/** What a flag does, without its variable, and without the default that the parser knows. */
export function meaningOf(id: string, flag: ManifestFlag): string {
  const { description = "", options, multiple, required } = flag;
  const isSpelled = options === undefined || valueName(id, flag).includes("|");
  const parts = [
    description.replace(namedVariable, "").replace("; default false", ""),
    ...(isSpelled ? [] : [`one of ${options.join(", ")}`]),
    ...(required ? ["required"] : []),
    ...(multiple && !/repeat|several/.test(description) ? ["may be repeated"] : []),
  ];
  return parts.filter((part) => part !== "").join("; ") || "form of the output";
}

export function globalFlagsOf({ flags }: ManifestCommand): ManifestFlag[] {
  return Object.values(flags).filter((flag) => !flag.hidden && flag.helpGroup === globalGroup);
}

/** Flags that say which key or lease is meant, and which many commands share. */
const naming = /^(key|queue|namespace|message|(state-)?(lease|fencing-token)|meta-etag|txn-id)$/;

/** A command's own flags; those that are particular to it come first. */
export function ownFlagsOf({ flags }: ManifestCommand): ManifestFlag[] {
  const own = Object.values(flags).filter((flag) => !flag.hidden && flag.helpGroup !== globalGroup);
  return own.toSorted((one, other) => +naming.test(one.name) - +naming.test(other.name));
}

export function usageLines({ id, usage, args, strict }: ManifestCommand): string[] {
  if (usage !== undefined) return [usage].flat().map((line) => `lockd ${line}`);
  const words = Object.values(args).map(({ name, required }) =>
    required ? name.toUpperCase() : `[${name.toUpperCase()}]`,
  );
  return [[typed(id), ...words, ...(strict ? [] : ["..."]), "[FLAGS]"].join(" ")];
}
