/** A product list whose unquoted cells have inch marks. */

import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { test } from 'node:test'
import { runInProcess } from '@orbitkv/node/in-process'
import { temporaryFolder } from '../support/files.ts'

test('a quote inside an unquoted field is imported as text', async (t) => {
  const folder = temporaryFolder(t).path
  writeFileSync(`${folder}/goods.csv`, 'id,name\n1,Monitor 24" black\n')
  const { code, stderr } = await runInProcess(['import', 'goods.csv', '--key', 'id', '--value', 'name'], { folder })
  assert.equal(code, 0, stderr)
  assert.equal((await runInProcess(['get', '1'], { folder })).stdout, 'Monitor 24" black')
})
