/**
 * Model test of read-only engines (readers) that follow a writer's files. One reader stays open through log
 * truncations, compactions and writer restarts, and a new one is opened every 100 steps. Each must see the writer's
 * committed data, including at older revisions that both it and the writer retain.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB, seedsFor } from '@orbitkv/base'
import { type At, copyKey, copyValue, type Engine, published } from '@orbitkv/engine'
import { runModel } from '@orbitkv/engine/suite'
import { realClock } from '@orbitkv/runtime'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { openLogEngine } from '../open.ts'

const small = { segmentBytes: 16 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0 }
const stepsPerNewReader = 100

function contentsAt(engine: Engine, at: At): unknown[] {
  return engine.keyspaces().flatMap((keyspace) =>
    Array.from(engine.range(keyspace, { at }), (record) => {
      const { revision, createRevision, previousRevision, version, expiresAt, lease, tag } = record
      const [key, value] = [copyKey(record), copyValue(record)].map((bytes) => Buffer.from(bytes).toString('hex'))
      // Records are returned as strings, because `deepEqual` compares those many times faster than objects.
      return `${keyspace} ${key}=${value} ${[revision, createRevision, previousRevision, version, expiresAt, lease, tag]}`
    }),
  )
}

function compare(reader: Engine, writer: Engine): void {
  assert.equal(reader.publishedPosition, writer.publishedPosition)
  assert.equal(reader.publishedRevision, writer.publishedRevision)
  assert.deepEqual(contentsAt(reader, published), contentsAt(writer, published))
  const oldest = Math.max(reader.oldestRevision, writer.oldestRevision)
  const middle = Math.floor((oldest + writer.publishedRevision) / 2)
  for (const at of [oldest, middle]) {
    // Skip the newest revision. A batch of internal records reuses that revision number, and until such a batch is
    // committed, only the writer sees it.
    if (at < writer.publishedRevision) assert.deepEqual(contentsAt(reader, at), contentsAt(writer, at))
  }
}

for (const checkpointBytes of [0, 24 * KiB]) {
  const name = `readers agree with their writer, checkpoints after ${checkpointBytes} bytes`
  for (const seed of seedsFor(name, { kept: [1, 699504339, 2522642937], fresh: 2 })) {
    test(`${name}, seed ${seed}`, async () => {
      const disk = new SimulatedDisk({ seed })
      const imageBytesMax = (seed % 3) * 2 * small.segmentBytes
      const config = {
        ...small,
        imageBytesMax,
        checkpointBytes,
        compression: seed % 2 === 0 ? 'zstd' : 'none',
      } as const
      const open = () => openLogEngine('/store', { disk, config })
      const openReader = () => openLogEngine('/store', { disk, config, readOnly: true })
      const first = await open()
      const reader = await openReader()
      let step = 0
      const { engine } = await runModel(first, {
        seed,
        steps: 400,
        reopen: async (engine) => {
          await engine.close()
          return open()
        },
        check: async (engine) => {
          // Wait for any running checkpoint, because it makes the engine keep old versions that the model has dropped.
          do await realClock.turn()
          while (engine.stats().details.checkpointing === true)
          compare(reader, engine)
          if (++step % stepsPerNewReader !== 0) return
          const newcomer = await openReader()
          await undefined
          compare(newcomer, engine)
          newcomer.validate()
          await newcomer.close()
        },
      })
      reader.validate()
      assert.deepEqual((await reader.verify()).faults, [])
      await reader.close()
      await engine.close()
    })
  }
}
