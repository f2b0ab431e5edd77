/** Checking a store's directory without opening the store. Manual: docs/operating/damage.md */

import { type Engine, type Fault, faultOf, unlessCorrupt, type VerifyReport } from '@orbitkv/engine'
import { backendOf, findManifest, type Manifest } from '@orbitkv/log'
import { entriesOf, tableDirectoryOf } from '@orbitkv/log/layout'
import { type Disk, realClock, realDisk, realRandomUint32, resolvePath } from '@orbitkv/runtime'
import { type Backend, backends, openConfig } from './config.ts'
import { checkBackend, openEngine } from './engines.ts'
import { fitDefaults } from './memory-budget.ts'
import type { OpenOptions } from './open.ts'
import { resolveTiers, withTiering } from './tiering.ts'

/** The options of `open`. `progress` reports the progress of the check. */
export type VerifyOptions = Omit<OpenOptions, 'backend' | 'createIfMissing' | 'readOnly' | 'replica'>

/** For each backend with an on-disk key table, a pattern of file names that only that backend uses. */
const tableFiles: Readonly<Record<string, RegExp>> = {
  lsm_tree: /^manifest/,
  rocksdb: /^(CURRENT|MANIFEST-\d+)$/,
  btree: /^(root|data\.mdb)$/,
}

/**
 * Checks every file needed to open or read a store, and changes none. Corruption goes in the report, even if it prevents
 * opening; other failures throw as in `open`. An `mmap` store may be in use meanwhile.
 */
export async function verifyStore(path: string, options: VerifyOptions = {}): Promise<VerifyReport> {
  const { disk = realDisk(), tiering } = options
  return verifyAt(disk, resolvePath(disk, path), { ...options, tiering: resolveTiers(disk, tiering) })
}

async function verifyAt(disk: Disk, path: string, options: VerifyOptions): Promise<VerifyReport> {
  const {
    disk: _disk,
    strict: _strict,
    share: _share,
    waitForLock: _wait,
    clock = realClock,
    randomUint32 = realRandomUint32,
    ...rest
  } = options
  const { progress, tiering, table, syncOnLoop: _, deferUnsyncedWrites: _defer, memoryShares: _n, ...settings } = rest
  const values = fitDefaults(openConfig.parse({ ...settings }), settings, 1)
  const stoppedBy = (faults: readonly Fault[]): VerifyReport => {
    const unchecked = [`the rest of ${path}, which cannot be opened`]
    return { faults, unchecked, batchesChecked: 0, recordsChecked: 0, bytesChecked: 0 }
  }
  let engine: Engine | undefined
  try {
    const { backend, faults } = identifyStore(disk, path)
    if (faults.length > 0) return stoppedBy(faults)
    engine = await openEngine(path, { ...values, backend }, { disk, clock, table, readOnly: true, inspect: true })
    await withTiering(engine, tiering, { path, disk, clock, randomUint32, isReadOnly: true }, () => ({}))
    const { unchecked = [], ...files } = await engine.verify(progress)
    const tiers = (await engine.tiering?.verify?.()) ?? { faults: [], unchecked: [] }
    return { ...files, faults: [...files.faults, ...tiers.faults], unchecked: [...unchecked, ...tiers.unchecked] }
  } catch (error) {
    const fault = faultOf(error)
    if (fault === undefined) throw error
    return stoppedBy([fault])
  } finally {
    await engine?.close()
  }
}

/** The backend and manifest of a store. If the manifest is damaged, they are inferred from the other files. */
export function identifyStore(disk: Disk, path: string): { backend: Backend; manifest: Manifest; faults: Fault[] } {
  const named = unlessCorrupt(() => backendOf(disk, path))
  const names = entriesOf(disk, tableDirectoryOf(path))
  const found = Object.keys(tableFiles).find((backend) => names.some((name) => tableFiles[backend]!.test(name)))
  const backend = backends.find((name) => name === named) ?? checkBackend(found ?? named ?? 'mmap')
  return { backend, ...findManifest(disk, path, backend) }
}
