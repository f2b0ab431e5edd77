/** The golden record of settings, and what damage or a refused write leaves of a record. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { encodeText } from '@orbitkv/bytes'
import { diskErrors, MemoryDisk, realDisk, replaceFile } from '@orbitkv/runtime'
import { readSettingsRecord, updateSettingsRecord } from './settings-record.ts'

test('the golden record is read', () => {
  const directory = fileURLToPath(new URL('../../../fixtures/settings-v1', import.meta.url))
  assert.deepEqual(readSettingsRecord(realDisk(), directory), {
    options: { historyMs: 172_800_000, compression: 'zstd' },
    redisUrl: 'redis://127.0.0.1:7379',
    httpUrl: 'http://127.0.0.1:8080',
    backupTarget: '/var/backups/orbitkv',
  })
})

test('a damaged record is no record, and neither is one that could not be replaced', async () => {
  const disk = new MemoryDisk()
  disk.makeDirectory('/data')
  for (const text of [
    '',
    'null',
    '[]',
    '{"format":1}',
    '{"format":1,"options":null}',
    '{"format":2,"options":{}}',
    '{',
  ]) {
    await replaceFile(disk, '/data/orbit-settings.json', encodeText(text))
    assert.equal(readSettingsRecord(disk, '/data'), undefined, text)
  }
  await updateSettingsRecord(disk, '/data', { options: { historyMs: 1 } })
  disk.replace = (_, path) => Promise.reject(diskErrors.full({ path }))
  assert.equal(await updateSettingsRecord(disk, '/data', { options: { historyMs: 1 } }), undefined)
  assert.equal((await updateSettingsRecord(disk, '/data', { options: { historyMs: 2 } }))?.code, 'disk.full')
  assert.equal(readSettingsRecord(disk, '/data'), undefined)
})
