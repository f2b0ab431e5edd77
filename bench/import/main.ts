/** Measures the CPU time of `orbit import` beside the last release, and how its memory grows with the number of keys. */

import { execFileSync } from 'node:child_process'
import { appendFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { MiB } from '@orbitkv/base'
import { startRealRedis } from '../../tests/redis/servers.ts'
import { root } from '../../tests/support/files.ts'
import { checkoutOf, lastRelease } from '../../tests/upgrade/checkouts.ts'
import { type Bench, isSelected } from '../harness/bench.ts'
import { type Findings, joinFindings, type Limit } from '../harness/report.ts'
import { Samples } from '../harness/samples.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'

const cellsOf = (row: number): string[] => [
  `k${row}`,
  `Customer ${row % 9973}`,
  'Rotterdam',
  `${row % 1000}.50`,
  `by phone on day ${row % 365}`,
]
const header = 'id,name,city,price,note\n'
const files: Record<string, readonly [first: string, line: (row: number) => string]> = {
  'plain.csv': [header, (row) => `${cellsOf(row)}\n`],
  'quoted.csv': [header, (row) => `"${cellsOf(row).join('","')}"\n`],
  'records.ndjson': ['', (row) => `{"id":"k${row}","cells":${JSON.stringify(cellsOf(row))}}\n`],
}

export const importing: Bench = {
  name: 'import',
  question: 'How fast is an import, and how much memory does it take?',
  parts: ['speed', 'memory'],
  keysMin: 1000,
  async run(options) {
    const { quick, keys = quick ? 100_000 : 1_000_000, rounds = 3, release = lastRelease } = options
    const { path } = temporaryFolder('orbit-import-')
    return joinFindings([
      isSelected(options, 'speed') ? speed(path, keys, rounds, release) : {},
      isSelected(options, 'memory') ? await memory(path, keys) : {},
    ])
  },
}

function speed(folder: string, rows: number, rounds: number, release: string): Partial<Findings> {
  const checkouts = { ours: root, theirs: checkoutOf(release) }
  const samples = new Samples()
  const comparisons = Object.entries(files).map(([name, [first, line]]) => {
    write(join(folder, name), first, line, rows)
    for (let round = 0; round < rounds; round++)
      for (const [side, checkout] of Object.entries(checkouts)) {
        rmSync(join(folder, 'data'), { recursive: true, force: true })
        samples.add(`${side} ${name}`, run(checkout, folder, [name, '--data', 'data']).seconds)
      }
    const plan = { part: 'speed', unit: 'CPU s', lessIsBetter: true, other: release, target: 1 / 1.15 }
    return samples.compare({ ...plan, name, ours: `ours ${name}`, theirs: `theirs ${name}` })
  })
  return { comparisons }
}

/** The target is another process, so that its memory does not count. `--replace` keeps no keys, and gives the base. */
async function memory(folder: string, rows: number): Promise<Partial<Findings>> {
  const redis = await startRealRedis([])
  const peakOf = (file: string, ...flags: string[]): number =>
    run(root, folder, [file, '--url', `redis://127.0.0.1:${redis.port}`, '--value', 'v', ...flags]).peakBytes
  try {
    const limits: Limit[] = []
    let base = 0
    for (const count of [rows, 10 * rows]) {
      write(join(folder, 'keys.csv'), 'id,v\n', (row) => `k${row},1\n`, count)
      base ||= peakOf('keys.csv', '--replace')
      const value = (peakOf('keys.csv') - base) / count
      limits.push({
        part: 'memory',
        name: `growth at ${count} rows`,
        unit: 'bytes/key',
        value,
        bound: 32,
        isAtMost: true,
      })
    }
    write(join(folder, 'unclosed.csv'), 'id,v\n1,"', (row) => `${cellsOf(row)}\n`, 10 * rows)
    const value = peakOf('unclosed.csv') / MiB
    return {
      limits: [
        ...limits,
        { part: 'memory', name: 'peak at an unclosed quote', unit: 'MiB', value, bound: 384, isAtMost: true },
      ],
    }
  } finally {
    await redis.close()
  }
}

function write(path: string, first: string, line: (row: number) => string, rows: number): void {
  writeFileSync(path, first)
  for (let start = 0; start < rows; start += 10_000)
    appendFileSync(path, Array.from({ length: Math.min(10_000, rows - start) }, (_, row) => line(start + row)).join(''))
}

/** The launcher starts a second process, and each notes its own use when it ends. Only an unclosed quote may fail. */
function run(checkout: string, folder: string, args: readonly string[]): { seconds: number; peakBytes: number } {
  const [hook, usage] = [join(folder, 'hook.cjs'), join(folder, 'usage.ndjson')]
  writeFileSync(
    hook,
    `process.on('exit', () => require('fs').appendFileSync('usage.ndjson', JSON.stringify(process.resourceUsage()) + '\\n'))`,
  )
  rmSync(usage, { force: true })
  const command = [join(checkout, 'apps/node/bin/orbit.js'), 'import', ...args, '--key', 'id']
  const env = { NODE_OPTIONS: `--conditions=orbit-source --require ${hook}` }
  try {
    execFileSync(process.execPath, command, { cwd: folder, env, stdio: 'pipe' })
  } catch (error) {
    if (!String(error).includes('the record is larger than')) throw error
  }
  const uses: NodeJS.ResourceUsage[] = readFileSync(usage, 'utf8')
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
  return {
    seconds: uses.reduce((sum, { userCPUTime, systemCPUTime }) => sum + (userCPUTime + systemCPUTime) / 1e6, 0),
    peakBytes: 1024 * Math.max(...uses.map(({ maxRSS }) => maxRSS)),
  }
}
