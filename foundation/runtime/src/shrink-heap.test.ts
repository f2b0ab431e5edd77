/** The return of the free pages of V8's heap. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'

/** Runs in a process of its own, since the memory of other tests would hide the change. */
const program = `
  import { shrinkHeap } from ${JSON.stringify(import.meta.resolve('./shrink-heap.ts'))}
  const startBytes = process.memoryUsage.rss()
  const grownMiB = () => (process.memoryUsage.rss() - startBytes) / 2 ** 20
  const awake = setInterval(() => {}, 1000)
  globalThis.rows = Array.from({ length: 2000 }, () => new Array(10_000).fill(0))
  const peakMiB = grownMiB()
  delete globalThis.rows
  await shrinkHeap()
  console.log(JSON.stringify({ peakMiB, leftMiB: grownMiB() }))
  clearInterval(awake)
`

function run(...flags: string[]): { peakMiB: number; leftMiB: number } {
  const args = ['--no-warnings', ...flags, '--input-type=module', '--eval', program]
  return JSON.parse(execFileSync(process.execPath, args, { encoding: 'utf8' }))
}

test('the pages of a past peak go back to the system', () => {
  const { peakMiB, leftMiB } = run()
  assert.ok(peakMiB > 100 && leftMiB < peakMiB / 4, `${leftMiB} of ${peakMiB} MiB are left`)
})

test('a program that may not use the inspector goes on', () => {
  assert.ok(run('--permission', '--allow-fs-read=*').peakMiB > 100)
})
