/**
 * With default checksum settings, every way of reading a damaged record fails. None returns a wrong value, an older
 * version or "not found".
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes'
import { type Change, deleteChange, deleteRangeChange, type Engine, putChange } from '@orbitkv/engine'
import { lineageBytes, recordHeaderBytes, Segment } from '@orbitkv/log'
import { type SimulatedDisk, simulatedServerDisk } from '@orbitkv/runtime/simulated'
import type { LogConfig } from '../config.ts'
import { openLogEngine } from '../open.ts'

const path = '/store/log-00/0000000001.log'
const corrupt = { code: 'engine.corrupt', message: /0000000001\.log is damaged at byte \d+/ }
const key = encodeText('account1')
const put = (name: string, value: string): Change => putChange(0, encodeText(name), encodeText(value))
const get = (engine: Engine, name: string, at?: number) => engine.get(0, encodeText(name), 0, name.length, at)
const update = [put('account1', 'balance=1000')]

function open(disk: SimulatedDisk, settings: Partial<LogConfig> = {}): Promise<Engine> {
  const sizes = { segmentBytes: 16 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0, checkpointBytes: 32 * KiB }
  return openLogEngine('/store', { disk, config: { ...sizes, ...settings } })
}

function commit(engine: Engine, changes: Change[]): void {
  engine.publish(engine.append({ changes, revision: engine.appendedRevision + 1, time: 0 }))
}

/** Creates and closes a store that has `changes` at revision 2. Later writes fill that segment and start another. */
async function filled(changes: Change[], settings: Partial<LogConfig> = {}): Promise<SimulatedDisk> {
  const disk = simulatedServerDisk()
  const engine = await open(disk, settings)
  commit(engine, [put('account1', 'older'), put('account3', 'other'), put('unrelated', 'x')])
  commit(engine, changes)
  for (const name of 'yz') commit(engine, [put(name, '.'.repeat(9000))])
  await engine.close()
  return disk
}

function offsetOf(disk: SimulatedDisk, text: string): number {
  const file = disk.open(path, 'read')
  const bytes = Buffer.alloc(file.size())
  file.read(bytes, 0, bytes.length, 0)
  file.close()
  assert.ok(bytes.includes(text))
  return bytes.indexOf(text)
}

for (const settings of [{}, { pointIndex: false }, { checkpointBytes: 0 }]) {
  test(`a flipped bit in any byte of a record fails its reads, ${JSON.stringify(settings)}`, async () => {
    const hasCheckpoint = settings.checkpointBytes !== 0
    const text = 'account1balance=1000'
    for (let byte = -recordHeaderBytes - lineageBytes; byte < text.length; byte++) {
      const disk = await filled(update, settings)
      // In the key's last byte, flipping this bit turns `account1` into `account3`, which also exists.
      disk.flipBit(path, offsetOf(disk, text) + byte, 1)
      const engine = await open(disk, settings)
      assert.equal(engine.stats().details.openedFromCheckpoint, hasCheckpoint)
      assert.throws(() => get(engine, 'account1'), corrupt, `byte ${byte}`)
      assert.throws(() => get(engine, 'account1', 2), corrupt)
      assert.throws(() => [...engine.range(0, { gte: key })], corrupt)
      assert.throws(() => [...engine.range(0, { reverse: true })], corrupt)
      assert.throws(() => engine.sample(0, 0), corrupt)
      await assert.rejects(engine.getAsync(0, key), corrupt)
      await assert.rejects(engine.rangeAsync(0, {})[Symbol.asyncIterator]().next(), corrupt)
      if (hasCheckpoint) assert.throws(() => [...engine.changes(0)], corrupt)
      assert.equal(get(engine, 'account3')?.revision, 1)
      await engine.close()
    }
  })
}

test('every key of a batch that recovery skipped is refused, and earlier states stay readable', async () => {
  const settings = { checkpointBytes: 0 }
  const range = deleteRangeChange(0, encodeText('account2'), encodeText('b'))
  const disk = await filled([put('new', 'balance'), deleteChange(0, key), range], settings)
  disk.flipBit(path, offsetOf(disk, 'balance'), 0)
  const engine = await open(disk, settings)
  for (const name of ['new', 'account1', 'account3']) assert.throws(() => get(engine, name), corrupt)
  assert.equal(get(engine, 'account1', 1)?.revision, 1)
  assert.equal(get(engine, 'unrelated')?.revision, 1)
  assert.equal(get(engine, 'absent'), undefined)
  await engine.close()
})

test('a record is verified once, and on every read after verify found damage', async (t) => {
  const disk = await filled(update)
  const engine = await open(disk)
  const verified = t.mock.method(Segment.prototype, 'markVerified')
  for (let i = 0; i < 10; i++) get(engine, 'account1')
  assert.equal(verified.mock.callCount(), 1)
  disk.flipBit(path, offsetOf(disk, '1000'), 3)
  assert.notDeepEqual((await engine.verify()).faults, [])
  assert.throws(() => get(engine, 'account1'), corrupt)
  await engine.close()
})

test('a key with a damaged value can be overwritten and deleted', async () => {
  for (const change of [
    put('new', 'again'),
    deleteChange(0, encodeText('new')),
    deleteRangeChange(0, encodeText('n'), encodeText('o')),
  ]) {
    const disk = await filled([put('new', 'balance')])
    disk.flipBit(path, offsetOf(disk, 'balance'), 0)
    const engine = await open(disk)
    assert.throws(() => get(engine, 'new'), corrupt)
    commit(engine, [change])
    assert.equal(get(engine, 'new')?.revision, change.kind === 'put' ? 5 : undefined)
    assert.equal([...engine.range(0, {})].length, change.kind === 'put' ? 6 : 5)
    await engine.close()
  }
})
