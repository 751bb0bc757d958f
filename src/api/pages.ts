/** Yields the pages of a list in order, until the last one or until `pagesMax` were read. */
export async function* pagesOf<Page extends { readonly cursor?: string | undefined }>(
  read: (cursor: string | undefined) => Promise<Page>,
  pagesMax = Number.POSITIVE_INFINITY,
): AsyncGenerator<Page> {
  let cursor: string | undefined;
  for (let pages = 0; pages < pagesMax; pages += 1) {
    const page = await read(cursor);
    yield page;
    cursor = page.cursor;
    if (cursor === undefined) return;
  }
}
