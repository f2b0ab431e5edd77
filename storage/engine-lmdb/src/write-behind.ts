/**
 * A server's table. It keeps each batch in memory while LMDB commits it on another thread, so that a disk that hangs does
 * not hold the event loop.
 *
 * Invariants:
 * 1. One commit runs at a time, and it holds whole batches in their order.
 * 2. After a commit that did not succeed, the next write or flush repeats it on the event loop, and throws if it fails.
 */

import type { Table, TableBatch } from '@orbitkv/engine'
import { UnwrittenChanges } from '@orbitkv/engine-table'

export interface OffLoopTable extends Required<Pick<Table, 'ready' | 'verify'>>, Omit<Table, 'ready' | 'verify'> {
  /** False while a write is likely to fail. */
  readonly mayWriteOffLoop: boolean
  /** Like `write`, but resolves to whether it has succeeded. It never rejects. */
  writeOffLoop(batch: TableBatch): Promise<boolean>
}

export function writingBehind(table: OffLoopTable): Table {
  const changes = new UnwrittenChanges(table)
  let committing: Promise<void> | undefined

  async function commit(): Promise<void> {
    const { batch, forget } = changes.collect()
    const isWritten = await table.writeOffLoop(batch)
    if (isWritten) forget()
    committing = isWritten && !changes.isEmpty ? commit() : undefined
  }

  function repeatFailed(): void {
    if (committing !== undefined || changes.isEmpty) return
    const { batch, forget } = changes.collect()
    table.write(batch)
    forget()
  }

  /** The batches so far are in the running commit or in the next. */
  async function catchUp(): Promise<void> {
    await committing
    await committing
    repeatFailed()
  }

  return {
    get mayMiss() {
      return table.mayMiss === true
    },
    get: (key, start, end) => changes.get(key, start, end),
    cursor: (range) => changes.cursor(range),
    write(batch) {
      repeatFailed()
      if (committing === undefined && !table.mayWriteOffLoop) return table.write(batch)
      changes.add(batch)
      committing ??= commit()
    },
    ready: () => committing ?? table.ready(),
    flush: () => catchUp().then(() => table.flush()),
    checkpoint: () => catchUp().then(() => table.checkpoint()),
    compact: () => catchUp().then(() => table.compact()),
    verify: (pace) => catchUp().then(() => table.verify(pace)),
    stats: () => table.stats(),
    async close() {
      await Promise.allSettled([catchUp()])
      await table.close()
    },
  }
}
