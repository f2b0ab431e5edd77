/** Concurrent work, and waits that an abort signal ends. */

/**
 * Calls `run` with each item in order, from at most `workersMax` workers, which are numbered from 0. After a failure it
 * starts no more items, and rejects once those that are running have settled.
 */
export async function forEachConcurrently<Item>(
  items: readonly Item[],
  workersMax: number,
  run: (item: Item, index: number, worker: number) => Promise<void>,
): Promise<void> {
  let next = 0
  const work = async (_: unknown, worker: number): Promise<void> => {
    try {
      for (let index = next++; index < items.length; index = next++) await run(items[index], index, worker)
    } catch (error) {
      next = items.length
      throw error
    }
  }
  const ended = await Promise.allSettled(Array.from({ length: Math.min(workersMax, items.length) }, work))
  for (const result of ended) if (result.status === 'rejected') throw result.reason
}

/**
 * Settles like `work`, or with what `onAbort` returns or throws if `signal` aborts first. By default it then throws the
 * signal's reason. It does not stop the work.
 */
export function raceAbort<Result>(
  work: Promise<Result>,
  signal: AbortSignal | undefined,
  onAbort: () => Result = () => signal?.throwIfAborted() as never,
): Promise<Result> {
  if (signal === undefined) return work
  return new Promise((resolve, reject) => {
    const abort = (): void => {
      try {
        resolve(onAbort())
      } catch (error) {
        reject(error)
      }
    }
    if (signal.aborted) abort()
    else signal.addEventListener('abort', abort, { once: true })
    void work.then(resolve, reject).finally(() => signal.removeEventListener('abort', abort))
  })
}
