/** Verifies an open table: its files, then that its entries are readable and match the counts in its metadata. */

import { engineErrors, faultOf, type Pace, type VerifyReport } from '@orbitkv/engine'
import { section } from './keys.ts'
import { slicesOf } from './slices.ts'
import type { StoredVersions } from './stored.ts'

/** Corruption marks the table as damaged. `directory` is the table's directory. */
export async function verifyTable(stored: StoredVersions, directory: string, pace: Pace): Promise<VerifyReport> {
  let report: VerifyReport = { faults: [], batchesChecked: 0, recordsChecked: 0, bytesChecked: 0 }
  try {
    report = (await stored.table.verify?.(pace)) ?? report
    if (report.faults.length === 0) {
      const entries = await countEntries(stored, directory, pace)
      report = { ...report, recordsChecked: Math.max(report.recordsChecked, entries) }
    }
  } catch (error) {
    const fault = faultOf(error)
    if (fault === undefined) throw error
    report = { ...report, faults: [fault], unchecked: [`the rest of ${directory}`] }
  }
  stored.damage ??= report.faults[0]
  return report
}

async function countEntries(stored: StoredVersions, directory: string, pace: Pace): Promise<number> {
  const { generation } = stored
  const counts = new Array<number>(section.live + 1).fill(0)
  const sections = { first: section.meta, last: section.live }
  for await (const { items, bytes } of slicesOf(stored.table, sections, ({ key }) => key[0])) {
    for (const first of items) counts[first]++
    await pace(bytes)
    // Counts taken while the table changes describe no single state.
    if (stored.generation !== generation && stored.table.verify !== undefined) break
  }
  for (const kind of ['live', 'deleted'] as const) {
    if (stored.generation !== generation || counts[section[kind]] === stored.total(kind)) continue
    const problem = `it has ${counts[section[kind]]} ${kind} keys, and should have ${stored.total(kind)}`
    throw engineErrors.corrupt({ file: directory, offset: 0, problem })
  }
  return counts.reduce((sum, count) => sum + count)
}
