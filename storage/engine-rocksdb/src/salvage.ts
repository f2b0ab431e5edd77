/**
 * Reads what is left of a damaged RocksDB directory, for repair. It trusts only the data files: they are linked into a
 * temporary directory under a new MANIFEST, and scans resume after the blocks that fail.
 */

import { tmpdir } from 'node:os'
import { basename, resolve } from 'node:path'
import type { RocksDatabase } from '@harperfast/rocksdb-js'
import { keyAfter, ownBytes } from '@orbitkv/bytes'
import { type Fault, faultOf, type Table, type TableContext, type TableLoss, type TableRange } from '@orbitkv/engine'
import { readOnlyTable } from '@orbitkv/engine-table'
import { realRandomUint32, writeFileSynced } from '@orbitkv/runtime'
import type { Entries } from './cursor.ts'
import { type Binding, iterate, openDatabase, removeDatabase, rocksdbError, sizeOf } from './database.ts'
import { type DataFile, encodeManifest } from './manifest.ts'
import { openFiles, readsOf } from './read-only-table.ts'

type OnLoss = (loss: TableLoss) => void

export async function openForSalvage(binding: Binding, context: TableContext, onLoss: OnLoss): Promise<Table> {
  const { disk, directory } = context
  const scratch = { disk, directory: `${tmpdir()}/orbit-salvage-${realRandomUint32()}-${realRandomUint32()}` }
  const inSource = (fault: Fault): Fault => ({
    file: fault.file.replace(scratch.directory, directory),
    offset: fault.offset,
    problem: fault.problem.replaceAll(scratch.directory, directory),
  })
  reportMissingFile(binding, context, onLoss)
  // An empty database supplies the other files that the binding requires.
  openDatabase(binding, scratch.directory, {}).close()
  try {
    const db = await openRebuilt(binding, context, scratch.directory, (loss) => onLoss({ ...loss, ...inSource(loss) }))
    const entriesOf = (range: TableRange): Entries => iterate(db, range, (error) => rocksdbError(directory, error))
    const close = async (): Promise<void> => {
      db.close()
      await removeDatabase(binding, scratch)
    }
    const reads = readsOf((range) => pastDamage(entriesOf, range, (loss) => onLoss({ ...loss, ...inSource(loss) })))
    return readOnlyTable({ ...reads, close })
  } catch (error) {
    await removeDatabase(binding, scratch)
    throw error
  }
}

/** Only the original MANIFEST can reveal that a data file is missing. */
function reportMissingFile(binding: Binding, { disk, directory }: TableContext, onLoss: OnLoss): void {
  try {
    openFiles(binding, { disk, directory }).close()
  } catch (error) {
    const fault = faultOf(error)
    if (fault && /\.(sst|blob)$/.test(fault.file) && !disk.exists(fault.file)) onLoss({ ...fault, bytes: 0 })
  }
}

/** Leaves out the files that RocksDB cannot open. */
async function openRebuilt(
  binding: Binding,
  { disk, directory }: TableContext,
  scratch: string,
  onLoss: OnLoss,
): Promise<RocksDatabase> {
  const files = new Map<string, DataFile>()
  for (const name of disk.list(directory)) {
    const [, number, kind] = /^(\d+)\.(sst|blob)$/.exec(name) ?? []
    if (kind !== 'sst' && kind !== 'blob') continue
    disk.link?.(resolve(directory, name), `${scratch}/${name}`, 'library')
    files.set(name, { kind, number: Number(number), bytes: sizeOf(disk, `${directory}/${name}`) })
  }
  const manifest = `${scratch}/${disk.list(scratch).findLast((name) => name.startsWith('MANIFEST-'))}`
  for (;;) {
    await writeFileSynced(disk, manifest, encodeManifest([...files.values()]))
    try {
      return openFiles(binding, { disk, directory: scratch })
    } catch (error) {
      const fault = faultOf(error)
      const file = fault && files.get(basename(fault.file))
      if (fault === undefined || file === undefined) throw error
      files.delete(basename(fault.file))
      onLoss({ ...fault, bytes: file.bytes })
    }
  }
}

/** The entries of a range in ascending order, without those that cannot be read. */
function* pastDamage(entriesOf: (range: TableRange) => Entries, range: TableRange, onLoss: OnLoss): Entries {
  for (let start: Uint8Array | undefined = range.start; start !== undefined; ) {
    let entries: Entries | undefined
    try {
      entries = entriesOf({ ...range, start })
      for (let step = entries.next(); step.done !== true; step = entries.next()) {
        start = keyAfter(step.value.key)
        yield step.value
      }
      return
    } catch (error) {
      const fault = faultOf(error)
      if (fault === undefined) throw error
      const end = firstKeyPastDamage(entriesOf, start, range.end)
      onLoss({ ...fault, bytes: 0, start, end })
      start = end
    } finally {
      entries?.return?.()
    }
  }
}

/** Seeks increasingly far past a key until a read succeeds, then reads backwards as far as possible. */
function firstKeyPastDamage(
  entriesOf: (range: TableRange) => Entries,
  start: Uint8Array,
  end: Uint8Array,
): Uint8Array | undefined {
  /** The last of at most `countMax` keys that could be read. */
  const read = (range: TableRange, countMax: number): Uint8Array | undefined => {
    let entries: Entries | undefined
    let key: Uint8Array | undefined
    try {
      entries = entriesOf(range)
      for (let count = 0; count < countMax; count++) {
        const step = entries.next()
        if (step.done === true) break
        key = ownBytes(step.value.key)
      }
    } catch (error) {
      if (faultOf(error) === undefined) throw error
    } finally {
      entries?.return?.()
    }
    return key
  }
  let found: Uint8Array | undefined
  for (let at = start.length - 1; at >= 0 && found === undefined; at--) {
    for (let step = 1; start[at]! + step < 256 && found === undefined; step *= 2) {
      const probe = Buffer.concat([start.subarray(0, at), Uint8Array.of(start[at]! + step)])
      if (Buffer.compare(probe, end) < 0) found = read({ start: probe, end, reverse: false }, 1)
    }
  }
  return read({ start: keyAfter(start), end: found ?? end, reverse: true }, Number.POSITIVE_INFINITY) ?? found
}
