/**
 * Recovers lost deletes during a repair (repair.ts).
 *
 * When a delete record is lost, the salvaged files show the key's older value. The damaged store's checkpoint may still know
 * that the key is gone. A read of a damaged store never reports a key as absent wrongly, so the repair can rely on it.
 */

import { copyKey, deleteChange, type Engine, unlessCorrupt } from '@orbitkv/engine'
import { Log, logDirectoryOf, runAtOnce } from '@orbitkv/log'
import { realRandomUint32 } from '@orbitkv/runtime'
import type { LogEngine } from '../engine.ts'
import { type LoadOptions, loadEngine } from './load.ts'

type Source = Pick<LoadOptions, 'disk' | 'clock' | 'path' | 'config' | 'storeId' | 'lock'>

/** Deletes each key of `repaired` that the damaged store reads as absent. */
export async function recoverDeletes(repaired: Engine, source: Source): Promise<void> {
  const log = new Log({ ...source, directory: logDirectoryOf(source.path), randomUint32: realRandomUint32 })
  try {
    const reader = { reason: 'it is being repaired', positionMax: Number.POSITIVE_INFINITY }
    const damaged = unlessCorrupt(() => runAtOnce(loadEngine({ ...source, log, reader, usesOldCheckpoint: true })))
    // A replay knows no more than the salvaged files.
    if (damaged?.checkpointFile === undefined) return
    damaged.engine.refuseDamaged(damaged.faults, damaged.gaps)
    deleteAbsent(repaired, damaged.engine)
  } finally {
    log.close()
  }
  repaired.publish(await repaired.sync())
}

function deleteAbsent(repaired: Engine, damaged: LogEngine): void {
  for (const keyspace of repaired.keyspaces()) {
    for (const record of repaired.range(keyspace, {})) {
      const key = copyKey(record)
      const isAbsent = unlessCorrupt(() => damaged.get(keyspace, key, 0, key.length) === undefined)
      if (isAbsent !== true) continue
      const changes = [deleteChange(keyspace, key)]
      repaired.append({ changes, revision: repaired.appendedRevision + 1, time: repaired.appendedTime })
    }
  }
}
