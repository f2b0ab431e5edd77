/** Salvaging a damaged store of any backend into another directory. Manual: docs/operating/damage.md */

import {
  backedUpMarkName,
  engineErrors,
  type OpenTable,
  readCheckedJson,
  readSettingsRecord,
  updateSettingsRecord,
  writeCheckedJson,
} from '@orbitkv/engine'
import { type RepairOptions as LogRepairOptions, repairStore as repairLogStore } from '@orbitkv/engine-log'
import { lockSource, type RepairReport } from '@orbitkv/log'
import { entriesOf } from '@orbitkv/log/layout'
import { type Disk, handOver, realClock, realDisk, realRandomUint32, resolvePath } from '@orbitkv/runtime'
import { checkOptionNames, type DerivedReport, resetDerivedRecords } from '@orbitkv/store'
import { openConfig } from './config.ts'
import { backendIn, openEngine, tableOf } from './engines.ts'
import { identifyStore, verifyStore } from './verify.ts'

export interface RepairOptions extends LogRepairOptions {
  /** Replaces the backend's built-in key table. See `OpenOptions.table`. */
  readonly table?: OpenTable
}

/**
 * Copies the valid data of a damaged store into `target`, verifies the copy, and reports what may be lost. The source is
 * never modified, and an undamaged store is not copied. Errors include `disk.locked`, `engine.newer_format` and
 * `engine.not_a_store`.
 */
export async function repairStore(path: string, options: RepairOptions): Promise<RepairReport> {
  checkOptionNames(options, ['target', 'dryRun', 'config', 'table', 'disk', 'clock'], 'repairStore')
  const { disk = realDisk() } = options
  const source = resolvePath(disk, path)
  const target = resolvePath(disk, options.target)
  const report = await salvage(source, { ...options, target })
  const { createRepairedCatalog } = await import('@orbitkv/tiering')
  if (report.isWritten) await createRepairedCatalog(disk, { source, target }, realRandomUint32)
  const derived = report.isWritten && report.lost.length > 0 && (await resetDerived(disk, target, options))
  if (report.isWritten) await updateSettingsRecord(disk, target, readSettingsRecord(disk, source) ?? {})
  if (report.isWritten) await carryMark(disk, source, target)
  // The copy will replace the store, so it needs the store's owner.
  if (report.isWritten) handOver(disk, target, source)
  return { ...report, ...derived }
}

/** Without the mark, the store's backup target would take the copy for an old one. */
async function carryMark(disk: Disk, source: string, target: string): Promise<void> {
  if (!disk.exists(`${source}/${backedUpMarkName}`)) return
  const mark = readCheckedJson(disk, `${source}/${backedUpMarkName}`) ?? {}
  await writeCheckedJson(disk, `${target}/${backedUpMarkName}`, mark as object)
  await disk.syncDirectory(target)
}

async function resetDerived(disk: Disk, path: string, options: RepairOptions): Promise<DerivedReport> {
  const { clock = realClock, config, table } = options
  const values = openConfig.parse({ ...config, backend: backendIn(disk, path) })
  const engine = await openEngine(path, values, { disk, clock, table, createIfMissing: false })
  return resetDerivedRecords(engine).finally(() => engine.close())
}

async function salvage(path: string, options: RepairOptions): Promise<RepairReport> {
  const { disk = realDisk(), clock = realClock, target, dryRun = false, config = {} } = options
  const { backend, manifest } = identifyStore(disk, path)
  const { tierFaults } = await import('@orbitkv/tiering')
  if (backend === 'mmap') return repairLogStore(path, options, tierFaults(disk, path))
  const [found] = entriesOf(disk, target)
  if (found !== undefined) throw engineErrors.not_a_store({ path: target, found })
  // Fail with `disk.locked` on every backend if the store is in use.
  const { lock } = await lockSource(disk, path)
  lock.release()
  const openTable = options.table ?? ((await tableOf(openConfig.parse({ backend }))) as OpenTable)
  // No tiering options are passed, so this checks the list of objects in cold storage but not their contents. A repair
  // could not restore those anyway.
  const verified = await verifyStore(path, { ...config, disk, clock, table: openTable })
  const { faults } = verified
  if (faults.length === 0) {
    return {
      faults,
      lost: [],
      batchesKept: verified.batchesChecked,
      recordsKept: verified.recordsChecked,
      isWritten: false,
    }
  }
  const { salvageTableStore } = await import('@orbitkv/engine-table')
  const settings = { disk, clock, config, backend, openTable, manifest, target: dryRun ? undefined : target }
  return { faults, ...(await salvageTableStore(path, settings)), isWritten: !dryRun }
}
