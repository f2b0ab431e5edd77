/** Verifies an open table: its files, then that its entries are readable and match the counts in its metadata. */

import { engineErrors, faultOf, type Pace, type Table, type TableReport, type VerifyReport } from '@orbitkv/engine'
import { section } from './keys.ts'
import { slicesOf } from './slices.ts'
import type { StoredVersions } from './stored.ts'

/** Corruption marks the table as damaged. `directory` is the table's directory. */
export async function verifyTable(stored: StoredVersions, directory: string, pace: Pace): Promise<VerifyReport> {
  let report: VerifyReport = { faults: [], batchesChecked: 0, recordsChecked: 0, bytesChecked: 0 }
  try {
    let { generation } = stored
    const { keyCounts, ...ofFiles }: TableReport = (await stored.table.verify?.(pace)) ?? report
    report = ofFiles
    // Counts taken while the table changes describe no single state.
    const isOutdated = (): boolean => stored.generation !== generation
    if (report.faults.length === 0) {
      const known = isOutdated() ? undefined : keyCounts
      generation = stored.generation
      const counts = known ?? (await countKeys(stored.table, isOutdated, pace))
      if (!isOutdated()) assertCounts(stored, counts, directory)
      const keys = counts.reduce((sum, count) => sum + count)
      report = { ...report, recordsChecked: Math.max(report.recordsChecked, keys) }
    }
  } catch (error) {
    const fault = faultOf(error)
    if (fault === undefined) throw error
    report = { ...report, faults: [fault], unchecked: [`the rest of ${directory}`] }
  }
  stored.damage ??= report.faults[0]
  return report
}

async function countKeys(table: Table, isOutdated: () => boolean, pace: Pace): Promise<number[]> {
  const counts = new Array<number>(section.live + 1).fill(0)
  const sections = { first: section.meta, last: section.live }
  for await (const { items, bytes } of slicesOf(table, sections, ({ key }) => key[0])) {
    for (const first of items) counts[first]++
    await pace(bytes)
    if (isOutdated() && table.verify !== undefined) break
  }
  return counts
}

function assertCounts(stored: StoredVersions, counts: readonly number[], directory: string): void {
  for (const kind of ['live', 'deleted'] as const) {
    if (counts[section[kind]] === stored.total(kind)) continue
    const problem = `it has ${counts[section[kind]]} ${kind} keys, and should have ${stored.total(kind)}`
    throw engineErrors.corrupt({ file: directory, offset: 0, problem })
  }
}
