/**
 * Compares this checkout with a release, in CPU time for each operation of the hot paths. Two processes of the same code
 * can differ by a tenth, depending on what the compiler made of them, so both sides start anew every few rounds.
 */

import { root } from '../../tests/support/files.ts'
import { checkoutOf, lastRelease } from '../../tests/upgrade/checkouts.ts'
import { type Bench, isSelected } from '../harness/bench.ts'
import { cpuSeconds } from '../harness/process-stats.ts'
import { type Comparison, joinFindings } from '../harness/report.ts'
import { Samples } from '../harness/samples.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { type Subject, subjects } from './subjects.ts'

const warmUpRounds = 2
const roundsForEachStart = 5
const target = 0.9

export const release: Bench = {
  name: 'release',
  question: 'Is this code slower than the last release?',
  parts: Object.keys(subjects),
  keysMin: 1,
  async run(options) {
    const { quick, note, rounds = quick ? 1 : 20, release: other = lastRelease } = options
    const checkouts = [root, checkoutOf(other)]
    const comparisons: Comparison[] = []
    for (const part of Object.keys(subjects).filter((name) => isSelected(options, name))) {
      const samples = new Samples()
      let names: string[] = []
      for (let done = 0; done < rounds; done += roundsForEachStart) {
        note(`${part}: round ${done + 1} of ${rounds}`)
        names = await measure(part, checkouts, Math.min(roundsForEachStart, rounds - done), samples)
      }
      const plan = { part, other, target, unit: 'ns of CPU', lessIsBetter: true }
      for (const name of names)
        comparisons.push(samples.compare({ ...plan, name, ours: `${name} 0`, theirs: `${name} 1` }))
    }
    return joinFindings([{ comparisons }])
  },
}

/** Starts a part on each checkout, and adds a sample for each path, side and round. Resolves to the names of the paths. */
async function measure(
  part: string,
  checkouts: readonly string[],
  rounds: number,
  samples: Samples,
): Promise<string[]> {
  await using cleanups = new AsyncDisposableStack()
  const sides: Subject[] = []
  for (const checkout of checkouts) {
    const folder = temporaryFolder('orbit-release-')
    cleanups.defer(folder.remove)
    const subject = await subjects[part]({ checkout, folder: folder.path })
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
