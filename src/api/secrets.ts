/** Recognises keys, tokens and passwords by their form, wherever a user has put them. */

/** Each is masked except for its first group. */
const secretForms = [
  // PEM text, up to the last END line, because its line breaks may be lost or escaped.
  /()-{5}BEGIN\b(?:.*-{5}END [\w -]{1,40}?-{5}|.*)/gis,
  // PEM text in base64, in each of the three alignments.
  /()(?:LS0tLS1CRUdJTi|LS0tQkVHSU4|LS0tLUJFR0lO)(?:[\w+/=]|\\n|\s{1,9}(?=[\w+/]{20}))*/g,
  // An Ed25519, P-256 or RSA key without its BEGIN line.
  /()(?:MC4CAQAw|MIGHAgEA|MHcCAQEE|MII[\w+/]{3}IBA[AD])(?:[\w+/=]|\\n|\s{1,9}(?=[\w+/]{20}))*/g,
  // A storage key, or Azure's account key.
  /(^|["'\s])(?:[A-Za-z0-9+/]{43}=|[A-Za-z0-9+/]{86}==)(?![^"'\s])/g,
  /((?:\b|%26|%3F)sig(?:=|%3D)|AccountKey=)[^\s&"']+/gi,
  /((?:^|[?&;\s"'])(?:ssl)?password ?= ?)(?:'[^']*'|[^\s&]+)/gi,
  // A URL's password, which may have any character. What follows the colon is no port.
  /((?:^|["\s])\w+:\/\/[\w.%-]*:)(?!\d+(?![^/,:"\s])|\s)[^"\n]{1,200}(?=@)/g,
  // The token of an invitation. No name of a bucket or a database is this long.
  /(:\d+\/)[isc][0-9a-v]{63,}/gi,
];

/** Masks keys, tokens, and the passwords of URLs and connection strings. */
export function withoutKeys(text: string): string {
  return secretForms.reduce((masked, form) => masked.replace(form, "$1***"), text);
}

/** True if a value that should be a path or an address is a secret instead. */
export function isSecret(value: string): boolean {
  return withoutKeys(value) !== value;
}
