/** The options with which commands open a store. tests/cli/recorded-settings.test.ts runs the commands. */

import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { hour, MiB } from '@orbitkv/base'
import { open } from 'orbitkv'
import { loadConfig } from '../config/load.ts'
import { folderOptions } from './folder-options.ts'

/** Each differs from its default. */
const recorded = {
  historyMs: 48 * hour,
  historyVersionsMax: 2_000_000,
  historyRevisionsMax: 5_000_000,
  historyBytesMax: 900 * MiB,
  historyYields: false,
  compression: 'zstd',
  lsmCompression: 'none',
  rocksdbCompression: 'none',
  storedBytesMax: 0,
  valueBytesMax: 12 * MiB,
} as const

test('commands open a store with every recorded setting, unless the operator has set it', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'orbit-recorded-'))
  t.after(() => rmSync(folder, { recursive: true }))
  await (await open(folder, recorded)).close()
  const args = { text: () => undefined, overrides: () => [] }
  const optionsWith = (env: object) =>
    folderOptions(loadConfig({ env: { ORBIT_DATA_DIR: folder, ...env }, folder, args }), { directory: '' })
  assert.partialDeepStrictEqual(await optionsWith({}), recorded)
  assert.partialDeepStrictEqual(await optionsWith({ ORBIT_STORE_HISTORY_MS: '1h' }), { ...recorded, historyMs: hour })
  writeFileSync(
    join(folder, 'orbit-settings.json'),
    '{"format":1,"options":{"historyMs":"long","compression":"zstd","later":1}}',
  )
  assert.partialDeepStrictEqual(await optionsWith({}), { historyMs: hour, compression: 'zstd' })
})
