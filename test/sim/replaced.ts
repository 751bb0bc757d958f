/** Replaces a method; the returned function restores it. */
export function replaced<Class extends object, Name extends keyof Class>(
  prototype: Class,
  name: Name,
  other: (original: Class[Name]) => Class[Name],
): () => void {
  const original = prototype[name];
  prototype[name] = other(original);
  return () => {
    prototype[name] = original;
  };
}
