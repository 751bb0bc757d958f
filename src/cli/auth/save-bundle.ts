// Forwarding: import these from the files named here.
export async function changeBundlesIn<T>(directory: string, change: () => Promise<T>): Promise<T> {
  return await (await import("../../storage/file-lock.ts")).changeBundlesIn(directory, change);
}
