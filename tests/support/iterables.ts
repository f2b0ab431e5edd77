/** Collects what an asynchronous iterable gives. */

export async function mapAll<Item, Result>(items: AsyncIterable<Item>, map: (item: Item) => Result): Promise<Result[]> {
  const results: Result[] = []
  for await (const item of items) results.push(map(item))
  return results
}
