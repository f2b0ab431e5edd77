/**
 * Copies a closed store into several, one for each shard of a server. The store itself is not changed.
 *
 * Invariant: a record goes to the shard of its slot, together with its entries in every index, and keeps its revisions.
 * A store that has a record whose slot is not known here is refused.
 */

import { slotOfActorRecord } from '@orbitkv/actors'
import {
  copyKey,
  type Engine,
  engineErrors,
  type Keyspace,
  keyspaceTable,
  namedKeyspaceMin,
  published,
  type RecordView,
} from '@orbitkv/engine'
import { shardOfSlot, slotOf } from '@orbitkv/routing/slots'
import {
  diskErrors,
  memoryLeftBytes,
  realClock,
  realDisk,
  realRandomUint32,
  resolvePath,
  shareOfBudget,
} from '@orbitkv/runtime'
import { keyOfEntry, readDirectory } from '@orbitkv/store'
import { openConfig } from './config.ts'
import { build, type ConvertOptions, type ConvertReport, compare, convertErrors, Digest, recordsOf } from './convert.ts'
import { backendIn, checkBackend, openEngine } from './engines.ts'
import { fitDefaults, fitToShare } from './memory-budget.ts'
import { resolveTiers, withTiering } from './tiering.ts'

const { store, kv, actors, redis } = keyspaceTable
const onEveryShard: readonly Keyspace[] = [store.leases, store.history, store.directory, kv.lanes, redis.generation]
const slotFirst: readonly Keyspace[] = [kv.receipts, kv.tokens, kv.users]
const ofActors: readonly Keyspace[] = Object.values(actors)
/** The keys of these are a u64, a u32 keyspace, and a key of that keyspace. */
const ofOtherKeys: readonly Keyspace[] = [store.expiry, store.leased]

/** Without `backend`, the copies have that of the store. */
export async function divide(
  path: string,
  targets: readonly string[],
  options: Partial<Omit<ConvertOptions, 'progress'>>,
): Promise<ConvertReport[]> {
  const { signal, tiering, ...settings } = options
  const disk = realDisk()
  const location = resolvePath(disk, path)
  const from = backendIn(disk, location) ?? 'mmap'
  const to = checkBackend(settings.backend ?? from)
  if (to === 'memory') throw convertErrors.not_durable({ path })
  for (const target of targets) if (disk.exists(target)) throw diskErrors.exists({ path: target })
  const values = fitDefaults(openConfig.parse({ ...settings, backend: to }), settings, 1)
  const source = await openEngine(location, { ...values, backend: from }, { disk, createIfMissing: false })
  try {
    const environment = { path: location, disk, clock: realClock, randomUint32: realRandomUint32, isReadOnly: true }
    await withTiering(source, resolveTiers(disk, tiering), environment, () => source)
    const slotOfRecord = slotsIn(source, path)
    const fitted = fitToShare(values, shareOfBudget(memoryLeftBytes(), 1), 1)
    const reports: ConvertReport[] = []
    for (const [shard, target] of targets.entries()) {
      const read = new Digest()
      const copied = new Digest()
      async function* own(): AsyncGenerator<RecordView> {
        for await (const record of recordsOf(source, false)) {
          signal?.throwIfAborted()
          const slot = slotOfRecord(record)
          if (slot !== undefined && shardOfSlot(slot, targets.length) !== shard) continue
          read.add(record)
          yield record
        }
      }
      await build(target, fitted, { disk, source, replica: false, records: own() })
      const copy = await openEngine(target, fitted, { disk, createIfMissing: false })
      try {
        for await (const record of recordsOf(copy, false)) copied.add(record)
      } finally {
        await copy.close()
      }
      const problem = compare(read, copied, read.records)
      if (problem !== undefined) throw convertErrors.mismatch({ path, problem })
      reports.push({ from, to, records: read.records, revision: source.publishedRevision })
    }
    return reports
  } finally {
    await source.close()
  }
}

/** Returns the function that gives a record's slot, or undefined for one that every shard needs. */
function slotsIn(source: Engine, path: string): (record: RecordView) => number | undefined {
  if (source.health !== undefined && source.health.status !== 'ok')
    throw engineErrors.read_only({ path, reason: source.health.reason })
  const known = [store.data, ...onEveryShard, ...slotFirst, ...ofActors, ...ofOtherKeys]
  if (
    source.keyspaces().some((id) => id < namedKeyspaceMin && !known.includes(id) && source.count(id, { limit: 1 }) > 0)
  ) {
    throw convertErrors.indivisible({ path, what: 'Redis collections or databases, orders or record tables' })
  }
  const { indexes, damage } = readDirectory(source, published)
  if (damage !== undefined) throw damage
  const indexIds = new Set(indexes.map(({ id }) => id))
  return (record) => slotOfKey(record.keyspace, indexIds.has(record.keyspace) ? keyOfEntry(record) : copyKey(record))
}

function slotOfKey(keyspace: Keyspace, key: Uint8Array): number | undefined {
  if (onEveryShard.includes(keyspace)) return undefined
  if (ofActors.includes(keyspace)) return slotOfActorRecord(keyspace, Buffer.from(key))
  if (slotFirst.includes(keyspace)) return (key[0] << 8) | key[1]
  if (!ofOtherKeys.includes(keyspace)) return slotOf(key, 0, key.length)
  return slotOfKey(new DataView(key.buffer, key.byteOffset).getUint32(8), key.subarray(12))
}
