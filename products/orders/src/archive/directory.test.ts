/** When a missing file of an archive in an object store counts as removed. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { openObjects } from '@orbitkv/objects'
import { realClock, realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { temporaryFolder } from '../orders-suite.ts'
import { objectFiles } from './directory.ts'

test('an empty prefix is an outage, and a file is gone only if others remain', async (t) => {
  const runtime = { disk: realDisk(), clock: realClock, randomUint32: realRandomUint32 }
  const files = objectFiles(await openObjects(temporaryFolder(t), runtime))
  await assert.rejects(files.get('A/1.parquet'), { code: 'orders.archive_unavailable', message: /no files/ })
  await files.put('B/1.parquet', Uint8Array.of(1))
  await assert.rejects(files.get('A/1.parquet'), { code: 'objects.not_found' })
  assert.deepEqual([...(await files.get('B/1.parquet'))], [1])
  await files.close()
})
