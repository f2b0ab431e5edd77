/** Runs the examples of the operating guides as written. The comment after each `orbit get` is its expected output. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { root, temporaryFolder } from '../support/files.ts'
import { orbitOk, preferThisProcess } from '../support/orbit.ts'

preferThisProcess()

for (const page of ['backup.md', 'moving.md']) {
  test(`the example of docs/operating/${page}`, async (context) => {
    const folder = temporaryFolder(context).path
    const text = readFileSync(join(root, 'docs', 'operating', page), 'utf8')
    const [, example = ''] = /```sh\n([^`]+)```/.exec(text) ?? []
    let printed = 0
    for (const line of example.trimEnd().split('\n')) {
      const [command = '', remark = ''] = line.split(/ +# /)
      const { stdout } = await orbitOk(command.split(' ').slice(1), { folder })
      if (!command.startsWith('orbit get')) continue
      assert.equal(stdout, remark)
      printed++
    }
    assert.ok(printed > 0)
  })
}
