/** The error replies for what a store refuses. */

/** The prefixes by which Redis clients know what kind of error it is. */
const prefixes: Readonly<Record<string, string>> = {
  'engine.full': 'MISCONF',
  'engine.store_full': 'MISCONF',
  'engine.index_full': 'OOM',
  'store.cache_full': 'OOM',
  'engine.poisoned': 'MISCONF',
  'engine.closed': 'MISCONF',
  'engine.read_only': 'READONLY',
}

/** Errors of the store that clients are told as they are; undefined for what is a fault of ours. */
export function storeErrorText(error: unknown): string | undefined {
  if (!(error instanceof Error) || !('code' in error)) return undefined
  const { code } = error
  if (typeof code !== 'string' || !/^(engine|store|disk)\./.test(code)) return undefined
  return `${prefixes[code] ?? 'ERR'} ${error.message}`
}
