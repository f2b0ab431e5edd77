/** The contract of `Log`: appending, publishing, truncating and following. */

import assert from 'node:assert/strict'
import { encodeText } from '@orbitkv/bytes'
import { deleteRangeChange, putChange } from '../change.ts'
import { type Change, type CommittedBatch, latest } from '../contract.ts'
import { defaultLimits } from '../limits.ts'
import { copyKey } from '../record.ts'
import { commit, decoder, type EngineTest, find, keysOf, put, read, remove } from './harness.ts'

export function logSuite(withEngine: EngineTest): void {
  withEngine('an empty engine has no keys, position 0 and revision 0', (engine) => {
    assert.equal(read(engine, 'a'), undefined)
    assert.deepEqual(keysOf(engine, {}), [])
    assert.deepEqual([engine.appendedPosition, engine.publishedPosition, engine.appendedRevision], [0, 0, 0])
  })

  withEngine('the longest key and value are accepted, and longer ones are rejected without effect', (engine) => {
    const key = new Uint8Array(defaultLimits.keyBytesMax).fill(1)
    const value = new Uint8Array(defaultLimits.valueBytesMax).fill(2)
    commit(engine, putChange(0, key, value))
    assert.equal(engine.get(0, key, 0, key.length)?.valueBytes, value.length)
    const longKey = putChange(0, new Uint8Array(key.length + 1), value)
    const longValue = putChange(0, key, new Uint8Array(value.length + 1))
    assert.throws(() => commit(engine, put('x', '1'), longKey), { code: 'engine.key_too_large' })
    assert.throws(() => commit(engine, put('x', '1'), longValue), { code: 'engine.value_too_large' })
    assert.equal(read(engine, 'x', latest), undefined)
    assert.equal(engine.appendedPosition, 1)
  })

  withEngine('a batch with too many records or bytes is rejected with a coded error', (engine) => {
    const append = (changes: Change[]): number => engine.append({ changes, revision: 1, time: 0 })
    const many = new Array<Change>(defaultLimits.batchRecordsMax + 1).fill(put('k', 'v'))
    assert.throws(() => append(many), { code: 'engine.batch_too_large' })
    const large = putChange(0, encodeText('k'), new Uint8Array(defaultLimits.valueBytesMax))
    const bytes = new Array<Change>(defaultLimits.batchBytesMax / defaultLimits.valueBytesMax).fill(large)
    assert.throws(() => append(bytes), { code: 'engine.batch_too_large' })
    assert.equal(engine.appendedPosition, 0)
  })

  withEngine('prefetching present or absent keys changes nothing', (engine) => {
    commit(engine, put('a', '1'), put('b', '2'))
    commit(engine, remove('b'), deleteRangeChange(0, encodeText('x')))
    const bytes = encodeText('abxyz')
    const spans = Uint32Array.of(0, 1, 1, 2, 2, 5, 5, 5)
    engine.prefetch(0, bytes, spans, 4)
    engine.prefetch(7, bytes, spans, 0)
    const many = Uint32Array.from({ length: 2000 }, (_, i) => (i >> 1) % 5)
    engine.prefetch(0, bytes, many, 1000)
    assert.deepEqual(keysOf(engine, {}), ['a'])
    assert.equal(read(engine, 'a'), '1')
  })

  withEngine('only `latest` sees an appended batch until it is published', (engine) => {
    commit(engine, put('a', 'old'))
    engine.append({ changes: [put('a', 'new'), put('b', '1')], revision: 2, time: 0 })
    assert.deepEqual([read(engine, 'a'), read(engine, 'b')], ['old', undefined])
    assert.deepEqual([read(engine, 'a', latest), read(engine, 'b', latest)], ['new', '1'])
    assert.deepEqual(keysOf(engine, {}), ['a'])
    assert.equal(engine.count(0, {}), 1)
    engine.publish(2)
    assert.deepEqual([read(engine, 'a'), read(engine, 'b')], ['new', '1'])
  })

  withEngine('batches are published one by one, in order', (engine) => {
    for (let i = 1; i <= 4; i++) engine.append({ changes: [put('k', `${i}`)], revision: i, time: i })
    engine.publish(2)
    assert.equal(read(engine, 'k'), '2')
    assert.deepEqual([engine.publishedPosition, engine.publishedRevision, engine.publishedTime], [2, 2, 2])
    engine.publish(1)
    assert.equal(read(engine, 'k'), '2', 'the published position never decreases')
    engine.publish(4)
    assert.equal(read(engine, 'k'), '4')
  })

  withEngine('the later of two changes to a key in one batch wins', (engine) => {
    commit(engine, put('k', '1'), put('k', '2'), remove('gone'), put('gone', 'x'), remove('gone'))
    assert.equal(read(engine, 'k'), '2')
    assert.equal(read(engine, 'gone'), undefined)
    assert.equal(find(engine, 'k')?.version, 2)
  })

  withEngine('a change that extends the newest batch shares its position, revision and visibility', async (engine) => {
    commit(engine, put('a', '1'))
    const position = engine.append({ changes: [put('b', '2')], revision: 2, time: 1001 })
    if (!engine.extend(put('c', '3'), 1001)) return
    assert.deepEqual([engine.appendedPosition, engine.appendedRevision], [position, 2])
    assert.deepEqual([read(engine, 'c'), read(engine, 'c', latest)], [undefined, '3'])
    assert.equal(find(engine, 'c', latest)?.revision, 2)
    await engine.sync()
    engine.publish(position)
    assert.equal(read(engine, 'c'), '3')
    const [batch] = [...engine.changes(position - 1)]
    assert.deepEqual(
      Array.from(batch?.records ?? [], (record) => decoder.decode(copyKey(record))),
      ['b', 'c'],
    )
  })

  withEngine(
    'joined changes may rewrite the keys of the batch, and the last change of each key wins',
    async (engine) => {
      commit(engine, put('a', '0'), put('gone', '0'))
      const position = engine.append({ changes: [put('a', '1'), put('b', '1')], revision: 2, time: 1001 })
      if (!engine.join([put('a', '2'), put('c', '2')], 1001)) return
      assert.equal(engine.join([put('a', '3'), put('b', 'longer'), remove('gone')], 1001), true)
      assert.deepEqual([engine.appendedPosition, engine.appendedRevision], [position, 2])
      assert.deepEqual([read(engine, 'a'), read(engine, 'b'), read(engine, 'gone')], ['0', undefined, '0'])
      await engine.sync()
      engine.publish(position)
      assert.deepEqual(
        [...'abc', 'gone'].map((key) => read(engine, key)),
        ['3', 'longer', '2', undefined],
      )
      const [batch] = [...engine.changes(position - 1)]
      const keys = Array.from(batch?.records ?? [], (record) => decoder.decode(copyKey(record)))
      assert.deepEqual(keys, ['a', 'b', 'c', 'b', 'gone'], 'a value of another size is appended as a new record')
      assert.equal(read(engine, 'a', 1), '0')
    },
  )

  withEngine('join adds all of its changes or none', (engine) => {
    engine.append({ changes: [put('a', '1')], revision: 1, time: 1000 })
    assert.equal(engine.join([put('a', '2'), deleteRangeChange(0, encodeText('x'))], 1000), false, 'a range')
    assert.equal(engine.join([put('a', '2')], 1001), false, 'the time differs')
    assert.throws(() => engine.join([put('a', '2'), put('k'.repeat(9000), '')], 1000), {
      code: 'engine.key_too_large',
    })
    assert.equal(read(engine, 'a', latest), '1')
    engine.write()
    assert.equal(engine.join([put('a', '2')], 1000), false, 'the batch is written')
  })

  withEngine(
    'an extended batch is truncated as a whole',
    async (engine) => {
      commit(engine, put('a', '1'))
      engine.append({ changes: [put('b', '2')], revision: 2, time: 1001 })
      engine.extend(remove('a'), 1001)
      await engine.truncateAfter(1)
      assert.equal(read(engine, 'a', latest), '1')
      assert.equal(read(engine, 'b', latest), undefined)
    },
    'truncate',
  )

  withEngine('a change that needs its own revision or time does not extend a batch', (engine) => {
    assert.equal(engine.extend(put('a', '1'), 1000), false, 'there is no batch')
    engine.append({ changes: [put('a', '1')], revision: 1, time: 1000 })
    assert.equal(engine.extend(put('a', '2'), 1000), false, 'the batch changes that key')
    assert.equal(engine.extend(put('b', '2'), 1001), false, 'the time differs')
    const end = encodeText('z')
    assert.equal(engine.extend(deleteRangeChange(0, encodeText('a'), end), 1000), false, 'it deletes a range')
    engine.write()
    assert.equal(engine.extend(put('b', '2'), 1000), false, 'the batch is written')
    engine.append({ changes: [put('c', '3')], revision: 1, time: 1000 })
    assert.equal(engine.extend(put('b', '2'), 1000), false, 'the batch is housekeeping')
    assert.deepEqual([read(engine, 'a', latest), read(engine, 'b', latest)], ['1', undefined])
  })

  withEngine(
    'truncateAfter removes only unpublished batches',
    async (engine) => {
      commit(engine, put('a', '1'), put('b', '1'), put('c', '1'))
      engine.append({ changes: [put('a', '2'), remove('b'), put('d', '1')], revision: 2, time: 5 })
      engine.append({ changes: [deleteRangeChange(0, encodeText('')), put('b', '3')], revision: 3, time: 6 })
      await assert.rejects(engine.truncateAfter(0), { code: 'engine.published' })
      await engine.truncateAfter(2)
      assert.deepEqual(keysOf(engine, { at: latest }), ['a', 'c', 'd'])
      await engine.truncateAfter(1)
      assert.deepEqual(keysOf(engine, { at: latest }), ['a', 'b', 'c'])
      assert.equal(read(engine, 'a', latest), '1')
      assert.deepEqual([engine.appendedPosition, engine.appendedRevision], [1, 1])
      assert.equal(commit(engine, put('a', 'other 2')), 2)
      assert.equal(read(engine, 'a'), 'other 2')
    },
    'truncate',
  )

  withEngine('changes returns only published batches, complete and in order', (engine) => {
    commit(engine, put('a', '1'), put('b', '2'))
    commit(engine, remove('a'))
    engine.append({ changes: [put('c', '3')], revision: 3, time: 9 })
    const seen = Array.from(engine.changes(0), ({ position, revision, records }) => ({
      position,
      revision,
      records: Array.from(records, (record) => `${record.kind} ${decoder.decode(copyKey(record))}`),
    }))
    assert.deepEqual(seen, [
      { position: 1, revision: 1, records: ['put a', 'put b'] },
      { position: 2, revision: 2, records: ['delete a'] },
    ])
    assert.deepEqual(
      Array.from(engine.changes(1), ({ position }) => position),
      [2],
    )
  })

  withEngine(
    'an exhausted changes iterator continues with new batches, also across a compaction',
    async (engine) => {
      const positions = (): number[] => Array.from(changes, ({ position }) => position)
      commit(engine, put('a', '1'))
      const changes = engine.changes(0)
      assert.deepEqual([positions(), positions()], [[1], []])
      engine.append({ changes: [put('b', '2')], revision: 2, time: 9 })
      assert.deepEqual(positions(), [], 'appended is not published')
      engine.publish(2)
      commit(engine, put('a', '3'), put('c', '3'))
      const next = changes.next().value as CommittedBatch
      assert.deepEqual([next.position, next.revision], [2, 2])
      assert.deepEqual(
        Array.from(changes, ({ records }) => Array.from(records, (record) => decoder.decode(copyKey(record)))),
        [['a', 'c']],
      )
      while (!engine.retain(3));
      await engine.compact('all')
      assert.deepEqual(positions(), [])
      commit(engine, put('d', '4'))
      assert.deepEqual(positions(), [4])
    },
    'compaction',
  )

  withEngine('placeAt returns the last batch of a revision and the log bytes after it', (engine) => {
    for (let i = 1; i <= 3; i++) commit(engine, put('k', `${i}`))
    engine.append({ changes: [putChange(1, encodeText('due'), encodeText(''))], revision: 3, time: 9000 })
    engine.publish(4)
    assert.deepEqual(
      [1, 2, 3].map((revision) => engine.placeAt(revision).position),
      [1, 2, 4],
    )
    assert.deepEqual(
      [0, 2, 3].map((revision) => engine.placeAt(revision).time),
      [0, engine.timeAt(2), 9000],
    )
    const after = [0, 1, 2, 3].map((revision) => engine.placeAt(revision).bytesAfter)
    assert.equal(new Set(after).size, 4)
    assert.deepEqual(
      after,
      after.toSorted((a, b) => b - a),
    )
    assert.throws(() => engine.placeAt(4), { code: 'engine.not_yet' })
  })

  withEngine('housekeeping takes a position and no revision', (engine) => {
    commit(engine, put('a', '1'))
    engine.append({ changes: [putChange(1, encodeText('due'), encodeText(''))], revision: 1, time: 7 })
    engine.publish(2)
    assert.deepEqual([engine.publishedPosition, engine.publishedRevision], [2, 1])
    assert.equal(commit(engine, put('b', '1')), 2)
  })

  withEngine('the time of a revision is that of its newest batch, and never decreases', (engine) => {
    engine.append({ changes: [put('a', '1')], revision: 1, time: 500 })
    engine.append({ changes: [put('a', '2')], revision: 2, time: 400 })
    engine.append({ changes: [put('a', '3')], revision: 3, time: 600 })
    engine.publish(3)
    assert.deepEqual([engine.timeAt(1), engine.timeAt(2), engine.timeAt(3)], [500, 500, 600])
    assert.equal(engine.publishedTime, 600)
  })

  withEngine(
    'synced batches survive reopening with their positions and revisions',
    async (engine, harness) => {
      commit(engine, put('a', '1'), put('b', '1'))
      commit(engine, put('a', '2'), remove('b'))
      assert.equal(await engine.sync(), 2)
      const again = await harness.reopen(engine)
      assert.equal(read(again, 'a'), '2')
      assert.equal(read(again, 'b'), undefined)
      assert.deepEqual([again.publishedPosition, again.publishedRevision], [2, 2])
      assert.deepEqual([find(again, 'a')?.version, find(again, 'a')?.createRevision], [2, 1])
      assert.equal(read(again, 'b', 1), '1')
      assert.equal(commit(again, put('c', '1')), 3)
    },
    'durable',
  )
}
