/** What a server's log, a command's terminal and the probes show of a long start. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB, minute } from '@orbitkv/base'
import { startMetrics } from '@orbitkv/metrics'
import { MemoryDisk, noteOpening, onOpening, realClock, realNetwork } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { open } from 'orbitkv'
import { showOpening } from '../cli/terminal/opening.ts'
import { silentNotes } from '../cli/terminal/output.ts'
import { makeRemoteLogger } from './log.ts'
import { EarlyProbes, logOpening } from './long-start.ts'

/** Reports a replay in four parts. */
function replay(clock: SimulatedClock, partMs: number): void {
  for (let part = 0; part <= 4; part++, clock.advance(partMs))
    noteOpening({ path: '/var/data', phase: 'replaying the log', bytesDone: part * 1e9, bytesTotal: 4e9 })
}

test('a store reports each phase of its opening from start to end', async (t) => {
  const disk = new MemoryDisk()
  for (const checkpointBytes of [KiB, 2 ** 30]) {
    const store = await open('/data', { disk, checkpointBytes })
    await store.put('key', new Uint8Array(64 * KiB))
    await store.close()
  }
  const ends: string[] = []
  t.after(
    onOpening(({ phase, bytesDone, bytesTotal }) => {
      if (bytesDone % bytesTotal === 0) ends.push(`${phase} ${bytesDone / bytesTotal}`)
    }),
  )
  await (await open('/data', { disk })).close()
  assert.deepEqual(ends, [
    'loading the checkpoint 0',
    'loading the checkpoint 1',
    'replaying the log 0',
    'replaying the log 1',
  ])
})

test('a server logs the phase, the share and an estimate, unless its start is quick', (t) => {
  const [clock, lines] = [new SimulatedClock(), [] as unknown[]]
  t.after(logOpening({ clock, logger: makeRemoteLogger((...line) => lines.push(line), false) }))
  replay(clock, 100)
  assert.deepEqual(lines, [])
  replay(clock, minute)
  assert.equal(lines.length, 4)
  assert.deepEqual(lines[0], [
    'info',
    'opening',
    { data: '/var/data', phase: 'replaying the log', percent: 25, left: '3m 0s' },
  ])
})

test('a command draws a long opening, and only at a terminal', () => {
  const drawn = (isTerminal: boolean, partMs: number): string => {
    const [clock, texts] = [new SimulatedClock(), [] as string[]]
    const end = showOpening({ ...silentNotes, isTerminal, columns: 80, write: (text) => texts.push(text) }, clock)
    replay(clock, partMs)
    end()
    return texts.join('')
  }
  assert.match(drawn(true, minute), /^\rreplaying the log of data +25% +1,000 MB, 17\/s, 3m 0s left.*100%[^\n]*\n$/s)
  assert.equal(drawn(true, 100) + drawn(false, minute), '')
})

test('a very long start passes the liveness probe for as long as it makes progress', async (t) => {
  const clock = new SimulatedClock()
  const pages: ReturnType<typeof startMetrics>[] = []
  const options = {
    network: realNetwork,
    clock: realClock,
    host: '127.0.0.1',
    port: 0,
    collect: () => [],
    onError() {},
  }
  const probes = new EarlyProbes(clock, (notReady) => pages[pages.push(startMetrics({ ...options, notReady })) - 1])
  t.after(() => probes.close())
  const status = async (path: string) =>
    (await fetch(`http://127.0.0.1:${(await pages[0]).address.port}${path}`)).status
  for (let minutes = 0; minutes < 120; minutes++, clock.advance(minute)) {
    probes.noteProgress()
    assert.equal(pages.length, minutes < 10 ? 0 : 1)
  }
  assert.deepEqual([await status('/livez'), await status('/readyz')], [200, 503])
  clock.advance(30 * minute)
  assert.equal(await status('/livez'), 503)
  await probes.close()
  probes.noteProgress()
  assert.equal(pages.length, 1)
})
