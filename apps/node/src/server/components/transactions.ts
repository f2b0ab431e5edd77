/**
 * Two-phase commit across shards. It starts before the protocols, so that prepared keys are locked before any is
 * served.
 */

import { realRandomUint32 } from '@orbitkv/runtime'
import { transactionService } from '@orbitkv/transactions'
import type { Component, WorkerContext } from '../component.ts'

export function start({ host, config }: WorkerContext): Component {
  const valueBytesMax = config.get('store.value_bytes_max')
  host.register(transactionService({ randomUint32: realRandomUint32, valueBytesMax }))
  return {}
}
