/** The scenarios of ../scenarios, and the record of a part from a later round. */

import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { preparedChanges } from './records.ts'
import { Scenario } from './scenario-suite.ts'

const folder = join(import.meta.dirname, '../scenarios')

for (const name of readdirSync(folder)) {
  test(`scenario ${name}`, async (context) => {
    const scenario = new Scenario()
    await scenario.open()
    context.after(() => scenario.close())
    const text = readFileSync(join(folder, name), 'utf8').replaceAll('\r', '')
    for (const [, command, lines] of text.matchAll(/^([a-z].*)\n((?:> .*\n)*)/gm))
      assert.deepEqual([command, ...(await scenario.run(command))], [command, ...(lines.match(/(?<=^> ).*/gm) ?? [])])
  })
}

test('a part of a later round records the round, and not its keys', () => {
  const keys = { writes: ['k'], reads: [] }
  const part = { id: 'a.1', coordinator: 1, service: 's', slots: [7], keys, work: null, round: 2, mayWait: true }
  const [{ value }] = preparedChanges({ ...part, kind: 'prepare' }, 1024)
  const golden = readFileSync(join(import.meta.dirname, '../../../fixtures/transactions-v1/later-round.bin'))
  assert.deepEqual(Buffer.from(value), golden)
})
