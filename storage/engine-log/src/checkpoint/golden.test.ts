/**
 * Checks that the stores in fixtures/checkpoint-v1 to checkpoint-v3 still open, and that all their retained revisions
 * are readable. `ORBIT_WRITE_GOLDEN=1` writes the fixture for the current checkpoint format.
 */

import assert from 'node:assert/strict'
import { cpSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { KiB } from '@orbitkv/base'
import { decodeText, encodeText } from '@orbitkv/bytes'
import { copyKey, deleteChange, deleteRangeChange, type Engine, putChange } from '@orbitkv/engine'
import { findManifest, Log, logDirectoryOf, runAtOnce } from '@orbitkv/log'
import { realClock, realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { logConfig } from '../config.ts'
import { openLogEngine } from '../open.ts'
import { loadEngine } from '../recovery/load.ts'
import { checkpointVersion } from './checkpoint-format.ts'

const kinds = ['full', 'sparse'] as const
const put = (keys: string) => [...keys].map((key) => putChange(0, encodeText(key), new Uint8Array(100)))
const remove = (keys: string) => [...keys].map((key) => deleteChange(0, encodeText(key)))
/** Each revision's changes, and the keys that are live after it. */
const revisions = [
  [put('abcdefgh'), 'abcdefgh'],
  [remove('abz'), 'cdefgh'],
  [[deleteRangeChange(0, encodeText('d'), encodeText('g'))], 'cgh'],
  [put('bez'), 'bceghz'],
  [[...remove('e'), ...put('h')], 'bcghz'],
] as const

function fixture(version: number, kind: string): string {
  return fileURLToPath(new URL(`../../../../fixtures/checkpoint-v${version}/${kind}`, import.meta.url))
}

function open(path: string, kind: string): ReturnType<typeof openLogEngine> {
  const sizes = { segmentBytes: 16 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0, checkpointBytes: 4 * KiB }
  return openLogEngine(path, { disk: realDisk(), config: { ...sizes, pointIndex: kind === 'full' } })
}

for (const kind of process.env.ORBIT_WRITE_GOLDEN === '1' ? kinds : []) {
  const path = fixture(checkpointVersion, kind)
  rmSync(path, { recursive: true, force: true })
  const engine = await open(path, kind)
  for (const [i, [changes]] of revisions.entries()) engine.append({ changes, revision: i + 1, time: i })
  engine.publish(await engine.sync())
  await engine.close()
}

function assertRevisions(engine: Engine & { validate(): void }): void {
  engine.validate()
  for (const [i, [, keys]] of revisions.entries()) {
    const found = Array.from(engine.range(0, { at: i + 1 }), (record) => decodeText(copyKey(record)))
    assert.equal(found.join(''), keys)
  }
  engine.retain(revisions.length)
  assert.equal(engine.stats().keysIndexed, 5)
  engine.validate()
}

function assertLoadsForRepair(path: string, kind: string, isUsable: boolean): void {
  const disk = realDisk()
  const { storeId } = findManifest(disk, path).manifest
  const source = { disk, clock: realClock, path, storeId, config: logConfig.parse({ pointIndex: kind === 'full' }) }
  const log = new Log({ ...source, directory: logDirectoryOf(path), randomUint32: realRandomUint32 })
  const loaded = runAtOnce(loadEngine({ ...source, log, lock: { release: () => {} }, usesOldCheckpoint: true }))
  assert.equal(loaded.checkpointFile !== undefined, isUsable)
  assertRevisions(loaded.engine)
  log.close()
}

for (const version of [1, 2, 3]) {
  for (const kind of kinds) {
    test(`a store with a version ${version} checkpoint and a ${kind} point index opens`, async (t) => {
      const path = mkdtempSync(join(tmpdir(), 'orbit-checkpoint-'))
      t.after(() => rmSync(path, { recursive: true }))
      cpSync(fixture(version, kind), path, { recursive: true })
      assertLoadsForRepair(path, kind, version > 1 || kind === 'full')
      const engine = await open(path, kind)
      assert.equal(engine.stats().details.openedFromCheckpoint, version >= 3)
      assertRevisions(engine)
      await engine.close()
    })
  }
}

test('a version 2 checkpoint that missed a put, a delete and a range delete of damaged keys is put right', async (t) => {
  const path = mkdtempSync(join(tmpdir(), 'orbit-checkpoint-'))
  t.after(() => rmSync(path, { recursive: true }))
  cpSync(fixture(2, 'misled'), path, { recursive: true })
  const engine = await open(path, 'full')
  const found = Array.from(engine.range(0, {}), (record) => `${decodeText(copyKey(record))} ${record.revision}`)
  assert.deepEqual(found, ['a 4', 'z 4'])
  assert.deepEqual((await engine.verify()).faults, [])
  await engine.close()
})
