/**
 * The size thresholds of Redis's compact encodings, configurable under their Redis names. Here they affect only what OBJECT
 * ENCODING reports, because collections of all sizes are stored the same way. A collection that has exceeded a threshold
 * keeps the large encoding.
 */
export class CompactLimits {
  hashFields = 512
  hashBytes = 64
  /** The limit for sets whose members are all integers. */
  setMembers = 512
  sortedSetMembers = 128
  sortedSetBytes = 64
}

/** Maps CONFIG names, including the older ziplist aliases, to limits. */
export const compactSettings: readonly (readonly [name: string, limit: keyof CompactLimits])[] = [
  ['hash-max-listpack-entries', 'hashFields'],
  ['hash-max-listpack-value', 'hashBytes'],
  ['hash-max-ziplist-entries', 'hashFields'],
  ['hash-max-ziplist-value', 'hashBytes'],
  ['set-max-intset-entries', 'setMembers'],
  ['zset-max-listpack-entries', 'sortedSetMembers'],
  ['zset-max-listpack-value', 'sortedSetBytes'],
  ['zset-max-ziplist-entries', 'sortedSetMembers'],
  ['zset-max-ziplist-value', 'sortedSetBytes'],
]
