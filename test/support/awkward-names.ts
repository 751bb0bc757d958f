/** Names that are valid, and break code that forgets to escape, encode or normalise them. */

/** Makes a name for a namespace, within the limit of its kind. */
type AwkwardName = (namespace: string, bytesMax: number) => string;

/** Exactly `bytes` long, mostly of characters that grow when they are escaped. */
function filled(bytes: number): string {
  return '"é\\'.repeat(Math.floor(bytes / 4)).padEnd(Math.floor(bytes / 4) * 3 + (bytes % 4), "x");
}

export const awkwardNames: Readonly<Record<string, AwkwardName>> = {
  quotes: () => `x","key":"it's","doc":`,
  backslashes: () => "corp\\tom\\u0041\\",
  capitals: () => "Orders/Ab3X",
  blanks: () => "a b  c\u00a0d",
  "colons and at signs": () => "user:1@east,b:2",
  "the syntax of URLs": () => "a%2fb%zz+c&key=d#e?f;g",
  "the syntax of shells": () => "-x $(y) `z` *|<>~!",
  "other scripts": () => "märz/請求書/👩‍💻",
  "the name of a property": () => "__proto__",
  "the namespace as a prefix": (namespace) => `${namespace}/7`,
  "the namespace before capitals": (namespace) => `${namespace}/Ab`,
  "the namespace twice": (namespace) => `${namespace}/${namespace}/7`,
  "the namespace in capitals": (namespace) => `${namespace.toUpperCase()}/7`,
  "the greatest length": (_namespace, bytesMax) => filled(bytesMax),
};

/** Spellings that only keys have, since the key is stored without a part of them. */
export const awkwardKeys: Readonly<Record<string, AwkwardName>> = {
  "padding around segments": () => "/a / b",
  "the namespace before the greatest length": (namespace, bytesMax) =>
    `${namespace}/${filled(bytesMax)}`,
};
