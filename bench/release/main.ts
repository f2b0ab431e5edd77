/**
 * Compares this checkout with a release in CPU time for each operation of the hot paths. Two
 * processes of the same code can differ by a tenth, depending on what the compiler made of them, so both sides start anew every
 * few rounds.
 */

import { root } from '../../tests/support/files.ts'
import { checkoutOf, lastRelease } from '../../tests/upgrade/checkouts.ts'
import { type Bench, type BenchOptions, isSelected } from '../harness/bench.ts'
import { cpuSeconds } from '../harness/process-stats.ts'
import { type Comparison, joinFindings } from '../harness/report.ts'
import { Samples } from '../harness/samples.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { type Place, type Subject, subjects } from './subjects.ts'

const warmUpRounds = 2
const roundsForEachStart = 5
const target = 0.9

type Side = Omit<Place, 'folder'>

export const release: Bench = {
  name: 'release',
  question: 'Is this code slower than the last release?',
  parts: Object.keys(subjects),
  keysMin: 1,
  run(options) {
    const { release: other = lastRelease } = options
    return compare(options, release.parts, other, [{ checkout: root }, { checkout: checkoutOf(other) }])
  },
}

async function compare(
  options: BenchOptions,
  parts: readonly string[],
  other: string,
  sides: readonly Side[],
): ReturnType<Bench['run']> {
  const { quick, note, rounds = quick ? 1 : 20 } = options
  const comparisons: Comparison[] = []
  for (const part of parts.filter((name) => isSelected(options, name))) {
    const samples = new Samples()
    let names: string[] = []
    for (let done = 0; done < rounds; done += roundsForEachStart) {
      note(`${part}: round ${done + 1} of ${rounds}`)
      names = await measure(part, sides, Math.min(roundsForEachStart, rounds - done), samples)
    }
    const plan = { part, other, target, unit: 'ns of CPU', lessIsBetter: true }
    for (const name of names)
      comparisons.push(samples.compare({ ...plan, name, ours: `${name} 0`, theirs: `${name} 1` }))
  }
  return joinFindings([{ comparisons }])
}

/** Starts a part on each side, and adds a sample for each path, side and round. Resolves to the names of the paths. */
async function measure(part: string, places: readonly Side[], rounds: number, samples: Samples): Promise<string[]> {
  await using cleanups = new AsyncDisposableStack()
  const sides: Subject[] = []
  for (const place of places) {
    const folder = temporaryFolder('orbit-release-')
    cleanups.defer(folder.remove)
    const subject = await subjects[part]({ ...place, folder: folder.path })
    cleanups.defer(async () => void (await subject.stop()))
    sides.push(subject)
  }
  const names = Object.keys(sides[0].paths)
  for (let round = -warmUpRounds; round < rounds; round++) {
    for (const name of names) {
      for (const side of round % 2 === 0 ? [0, 1] : [1, 0]) {
        const costNs = await costOf(sides[side], name)
        if (round >= 0) samples.add(`${name} ${side}`, costNs)
      }
    }
  }
  return names
}

async function costOf({ pids, paths }: Subject, name: string): Promise<number> {
  const usedSeconds = (): number => pids.reduce((sum, pid) => sum + cpuSeconds(pid), 0)
  const before = usedSeconds()
  const operations = await paths[name]()
  return (1e9 * (usedSeconds() - before)) / operations
}
