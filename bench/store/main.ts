/**
 * The store benchmark: transactions, watches, leases and backup, each against its target. The parts run in sequence, each in
 * its own process, so that none inherits another's heap or compiled code.
 */

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { type Bench, type BenchOptions, isSelected } from '../harness/bench.ts'
import { type Findings, joinFindings } from '../harness/report.ts'
import { StepChild } from '../harness/steps.ts'
import { keyBytes, seed, valueBytes } from './data.ts'
import type { Part, PartFindings, PartOptions } from './part.ts'
import { parts } from './parts.ts'

const keysStandard = 1_000_000
const keysQuick = 50_000
/** More than twice the longest part's time on the machine of docs/performance.md. */
const partDeadlineMs = 300_000
const childFile = fileURLToPath(new URL('part-child.ts', import.meta.url))

export const store: Bench = {
  name: 'store',
  question: 'How fast are transactions, watches, leases and backups, and what is the overhead of the store?',
  parts: Object.keys(parts),
  keysMin: 20_000,
  async run(options: BenchOptions): Promise<Findings> {
    const keys = options.keys ?? (options.quick ? keysQuick : keysStandard)
    const found: PartFindings[] = []
    for (const [name, part] of Object.entries<Part>(parts)) {
      if (!isSelected(options, name)) continue
      options.note(`store, ${name}`)
      const rounds = options.rounds ?? (options.quick ? part.quickRounds : part.rounds)
      found.push(await runInChild(name, { keys, rounds }))
    }
    const keysDescription = `${keys} random ${keyBytes}-byte keys (seed ${seed}), ${valueBytes}-byte values`
    return joinFindings([{ settings: { keys: keysDescription } }, ...found])
  },
}

async function runInChild(name: string, options: Omit<PartOptions, 'folder'>): Promise<PartFindings> {
  const folder = mkdtempSync(join(tmpdir(), 'orbit-store-'))
  const child = new StepChild(childFile, [name], ['--expose-gc'])
  try {
    return await child.run<PartFindings>('run', { ...options, folder }, partDeadlineMs)
  } finally {
    await child.end()
    rmSync(folder, { recursive: true, force: true })
  }
}
