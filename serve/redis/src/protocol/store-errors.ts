/** Converts store errors to error replies. */

/** The prefixes that Redis clients use to classify errors. */
const prefixes: Readonly<Record<string, string>> = {
  'engine.full': 'MISCONF',
  'engine.store_full': 'MISCONF',
  'engine.index_full': 'OOM',
  'store.cache_full': 'OOM',
  'engine.poisoned': 'MISCONF',
  'store.stalled': 'MISCONF',
  'engine.closed': 'MISCONF',
  'engine.read_only': 'READONLY',
}

/** Returns the reply for a store error, or undefined for any other error, which indicates a bug. */
export function storeErrorText(error: unknown): string | undefined {
  if (!(error instanceof Error) || !('code' in error)) return undefined
  const { code } = error
  if (typeof code !== 'string' || !/^(engine|store|disk)\./.test(code)) return undefined
  return `${prefixes[code] ?? 'ERR'} ${error.message}`
}
