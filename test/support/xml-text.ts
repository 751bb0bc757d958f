/** Just enough XML for the responses of object stores: elements that do not nest in themselves. */

const entities: Readonly<Record<string, string>> = {
  amp: "&",
  lt: "<",
  gt: ">",
  quot: '"',
  apos: "'",
};

/** What stands inside each element of that name, as XML. */
export function elementsOf(xml: string, name: string): string[] {
  const pattern = new RegExp(`<${name}(?:\\s[^>]*)?(?<!/)>(.*?)</${name}>`, "gs");
  return [...xml.matchAll(pattern)].map(([, inside = ""]) => inside);
}

/** The text of the first element of that name. */
export function textOf(xml: string, name: string): string | undefined {
  return elementsOf(xml, name)[0]?.replace(/&(#x?)?(\w+);/g, (all, number, word: string) => {
    if (number === undefined) return entities[word] ?? all;
    const point = Number.parseInt(word, number === "#" ? 10 : 16);
    return point <= 0x10ffff ? String.fromCodePoint(point) : all;
  });
}

export function asXml(text: string): string {
  return text.replace(/[&<>"'\r\n]/g, (sign) => `&#${sign.charCodeAt(0)};`);
}
