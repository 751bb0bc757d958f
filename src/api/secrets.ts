/** Recognises keys, tokens and passwords by their form, wherever a user has put them. */

/** Forms that only a secret has. Each is masked except for its first group. */
const sureForms = [
  // PEM text, up to the last END line, because its line breaks may be lost or escaped.
  /()-{5}BEGIN\b.*-{5}END [\w -]{1,40}?-{5}/gis,
  // PEM text in base64, in each of the three alignments.
  /()(?:LS0tLS1CRUdJTi|LS0tQkVHSU4|LS0tLUJFR0lO)(?:[\w+/=]|\\n|\s{1,9}(?=[\w+/]{20}))*/g,
  // An Ed25519, elliptic or RSA key without its BEGIN line.
  /()(?:MC4CAQAw|MI[GH][\w+/]AgE[AB]|MHcCAQEE|MII[\w+/]{3}IBA[AD])(?:[\w+/=]|\\n|\s{1,9}(?=[\w+/]{20}))*/g,
  /((?:\b|%26|%3F)sig(?:=|%3D)|AccountKey=)[^\s&"']+/gi,
  // The token of an invitation. No name of a bucket or a database is this long.
  /(:\d+\/)[isc][0-9a-v]{63,}/gi,
];

/** Forms that show a secret among settings, but that a program's own text can have too. */
const likelyForms = [
  /()-{5}BEGIN\b.*/gis,
  // A storage key, or Azure's account key.
  /(^|["'\s]|Key-Length: ?\d\d)(?:[A-Za-z0-9+/]{43}=|[A-Za-z0-9+/]{86}==)(?![^"'\s])/g,
  // What follows an `&` belongs to the password, unless it is another parameter.
  /((?:^|[?&;\s"'])(?:(?:ssl)?password|pwd) ?= ?)(?:'[^']*'|(?:[^\s&]|&(?![\w-]+=))+)/gi,
  // A URL's password, which may have any character. What follows the colon is no port.
  /((?:^|["\s])\w+:?\/\/[\w.%-]*:)(?!\d+(?![^/,:;)."\s])|\s)[^"\n]{1,200}(?=@)/g,
  /(%3A%2F%2F[\w.-]*%3A)\S{1,200}(?=%40)/gi,
];

const mask = (text: string, form: RegExp): string => text.replace(form, "$1***");

/** Masks keys and tokens in a text that is not lockd's, such as the error of a job. */
export function withoutSureKeys(text: string): string {
  return sureForms.reduce(mask, text);
}

/** Masks keys, tokens, and the passwords of URLs and connection strings. */
export function withoutKeys(text: string): string {
  return likelyForms.reduce(mask, withoutSureKeys(text));
}

/** True if a value that should be a path or an address is a secret instead. */
export function isSecret(value: string): boolean {
  return withoutKeys(value) !== value;
}
