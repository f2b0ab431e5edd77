/**
 * Tests the scrub (background verification of files): its schedule, read rate, fault reports and yielding to other
 * tasks.
 */

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes'
import { type Engine, putChange } from '@orbitkv/engine'
import { decodeHeader, segmentHeaderBytes } from '@orbitkv/log'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { openLogEngine } from '../open.ts'

const hourMs = 3_600_000
const config = { segmentBytes: 16 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0, scrubEveryMs: hourMs }

interface Opened {
  readonly disk: SimulatedDisk
  readonly clock: SimulatedClock
  readonly engine: Engine
}

/** Opens a store and writes about ten log segments. All but the last are sealed, which means no longer written to. */
async function filled(scrubBytesPerSecond: number): Promise<Opened> {
  const disk = new SimulatedDisk()
  const clock = new SimulatedClock()
  const engine = await openLogEngine('/store', { disk, clock, config: { ...config, scrubBytesPerSecond } })
  for (let i = 0; i < 240; i++) {
    const changes = [putChange(0, encodeText(`k${i % 80}`), new Uint8Array(600).fill(i))]
    engine.append({ changes, revision: i + 1, time: i })
  }
  await engine.sync()
  engine.publish(240)
  engine.retain(240)
  // Reading the stats makes the scrub notice the segments, so their `scrubEveryMs` interval starts now.
  engine.stats()
  return { disk, clock, engine }
}

describe('scrub', () => {
  test('reads nothing until it is due, then every sealed segment once', async () => {
    const { clock, engine } = await filled(1024 * KiB)
    const sealedBytes = engine.stats().logBytes
    await clock.advanceAwaiting(hourMs - 1000)
    assert.equal(engine.stats().details.scrubbedBytes, 0)
    await clock.advanceAwaiting(hourMs / 2)
    const { scrubbedBytes, scrubFaults, scrubOldestAt } = engine.stats().details
    assert.ok(Number(scrubbedBytes) > sealedBytes - 16 * KiB && Number(scrubbedBytes) <= sealedBytes)
    assert.equal(scrubFaults, 0)
    assert.ok(Number(scrubOldestAt) >= clock.now() - hourMs / 2)
    await clock.advanceAwaiting(hourMs / 4)
    assert.equal(engine.stats().details.scrubbedBytes, scrubbedBytes, 'once per interval')
    await engine.close()
  })

  test('respects its rate limit', async () => {
    const { clock, engine } = await filled(16 * KiB)
    await clock.advanceAwaiting(hourMs + 3000)
    const scrubbedBytes = Number(engine.stats().details.scrubbedBytes)
    assert.ok(scrubbedBytes > 0 && scrubbedBytes <= 4 * 16 * KiB, `${scrubbedBytes} bytes in 3 s`)
    await engine.close()
  })

  test('does not leak a damaged header into segments written later', async () => {
    const { disk, clock, engine } = await filled(1024 * KiB)
    const sealed = disk.list('/store/log-00').filter((name) => name.endsWith('.log'))
    // Damage the format version in the header of the last segment that the scrub reads.
    disk.flipBit(`/store/log-00/${sealed.at(-2)}`, 9, 1)
    await clock.advanceAwaiting(2 * hourMs)
    assert.equal(engine.stats().details.scrubFaults, 1)
    for (let revision = 241; revision < 341; revision++) {
      engine.append({ changes: [putChange(0, encodeText('k'), new Uint8Array(600))], revision, time: revision })
    }
    await engine.sync()
    for (const name of disk.list('/store/log-00').filter((each) => each.endsWith('.log') && !sealed.includes(each))) {
      const file = disk.open(`/store/log-00/${name}`, 'read')
      const header = new Uint8Array(segmentHeaderBytes)
      assert.ok('seed' in decodeHeader(name, header, file.read(header, 0, segmentHeaderBytes, 0)))
      file.close()
    }
    await engine.close()
  })

  test('reports faults in stats and in verify until the segment is removed', async () => {
    const { disk, clock, engine } = await filled(1024 * KiB)
    const damaged = '/store/log-00/0000000003.log'
    disk.flipBit(damaged, 3000, 1)
    await clock.advanceAwaiting(2 * hourMs)
    assert.equal(engine.stats().details.scrubFaults, 1)
    const { faults } = await engine.verify()
    assert.deepEqual(
      faults.map(({ file }) => file),
      [damaged],
    )
    disk.flipBit(damaged, 3000, 1)
    await clock.advanceAwaiting(2 * hourMs)
    assert.equal(engine.stats().details.scrubFaults, 0, 'a segment that verifies again has no fault')
    await engine.close()
  })

  test('a read error is a fault', async () => {
    const { disk, clock, engine } = await filled(1024 * KiB)
    disk.fail({ operation: 'read', pathEnd: '0000000002.log', error: 'failed' })
    await clock.advanceAwaiting(hourMs + 60_000)
    assert.equal(engine.stats().details.scrubFaults, 1)
    await engine.close()
  })

  test('yields to compaction and to close', async () => {
    const { clock, engine } = await filled(KiB)
    await clock.advanceAwaiting(hourMs + 100)
    // The scrub needs 16 s per segment and the clock is now stopped, so compaction can run only if the scrub yields.
    assert.ok((await engine.compact('all')) > 0)
    await clock.advanceAwaiting(2 * hourMs)
    await engine.close()
  })

  test('can be disabled', async () => {
    const { clock, engine } = await filled(0)
    await clock.advanceAwaiting(10 * hourMs)
    assert.equal(engine.stats().details.scrubbedBytes, 0)
    await engine.close()
  })
})
