/** Ways to undo a guarantee of backups and recovery as the source loads. The life test must catch each of them. */

import type { Edit } from '../cluster/broken-rules.ts'

export interface Canary {
  /** The steps of a short life that meets the fault. */
  readonly steps: readonly string[]
  /** A seed that has met it. A change of timing may move the fault to one of the next seeds. */
  readonly seed: number
  readonly violation: RegExp
}

export const revertedFixes: Readonly<Record<string, readonly [Canary, ...Edit]>> = {
  'forming-shard-is-not-restored-again': [
    { steps: ['restore'], seed: 1, violation: /^no way back: a restored shard waits for ever/ },
    'restore/src/cluster/restore.ts',
    'record.forming',
    'false',
  ],
}
