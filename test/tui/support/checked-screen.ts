/** Returns the text of a screen. @throws if it shows a value that was missing or not converted */
export function checkedScreen(text: string): string {
  const [fault] = /undefined|NaN|\[object/.exec(text) ?? [];
  if (fault !== undefined) throw new Error(`the screen shows "${fault}":\n${text}`);
  return text;
}
