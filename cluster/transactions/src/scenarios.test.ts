/** The scenarios of ../scenarios and snapshots/scenarios, and the golden bytes of cluster versions 6 and 7. */

import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { encode } from '@orbitkv/transport'
import { preparedChanges } from './records.ts'
import { Scenario } from './scenario-suite.ts'

const folders = ['../scenarios', 'snapshots/scenarios'].map((path) => join(import.meta.dirname, path))

for (const [folder, name] of folders.flatMap((one) => readdirSync(one).map((file) => [one, file]))) {
  test(`scenario ${name}`, async (context) => {
    const scenario = new Scenario()
    await scenario.open()
    context.after(() => scenario.close())
    const text = readFileSync(join(folder, name), 'utf8').replaceAll('\r', '')
    for (const [, command, lines] of text.matchAll(/^([a-z].*)\n((?:> .*\n)*)/gm))
      assert.deepEqual([command, ...(await scenario.run(command))], [command, ...(lines.match(/(?<=^> ).*/gm) ?? [])])
  })
}

test('a snapshot succeeds although a shard that looks at once stalls for 600 ms before each pause', async (context) => {
  const scenario = new Scenario()
  await scenario.open()
  context.after(() => scenario.close())
  for (const command of ['noise', 'delay pause 3']) await scenario.run(command)
  const limitsMs: number[] = []
  while (limitsMs.length < 4) {
    while (!(await scenario.run('snapshot S')).includes('pause'));
    limitsMs.push((scenario.sent('pause') as { limitMs: number }).limitMs)
    // An attempt ends at its limit. A longer wait would also keep back the next one's pause.
    await scenario.run(`wait ${Math.min(600, limitsMs.at(-1)!)}`)
    const events = await scenario.run('deliver')
    assert.equal(events.includes('close'), limitsMs.length === 4)
  }
  // The limit stays while attempts need it, and falls once one is quick.
  await scenario.run('delay nothing')
  while (limitsMs.length < 6) {
    while (!(await scenario.run('snapshot S')).includes('pause'));
    limitsMs.push((scenario.sent('pause') as { limitMs: number }).limitMs)
  }
  assert.deepEqual(limitsMs, [80, 160, 320, 640, 640, 80])
})

test('a part of a later round records the round, and not its keys', () => {
  const keys = { writes: ['k'], reads: [] }
  const part = { id: 'a.1', coordinator: 1, service: 's', slots: [7], keys, work: null, round: 2, mayWait: true }
  const [{ value }] = preparedChanges({ ...part, kind: 'prepare' }, 1024)
  const golden = readFileSync(join(import.meta.dirname, '../../../fixtures/transactions-v1/later-round.bin'))
  assert.deepEqual(Buffer.from(value), golden)
})

test('the messages of cluster version 6 have their golden bytes', async (context) => {
  const scenario = new Scenario()
  await scenario.open()
  context.after(() => scenario.close())
  const commands = ['explore A on 0: 0=a 1=a', 'lock 1 b', 'start B on 0: 0=b 1=b 2=b 3?b', 'unlock 1 b']
  for (const command of commands) await scenario.run(command)
  for (const kind of ['reserve', 'release', 'prepare', 'check']) {
    const golden = readFileSync(join(import.meta.dirname, `../../../fixtures/cluster-v6/${kind}.bin`))
    assert.deepEqual(encode(scenario.sent(kind)), golden, kind)
  }
})

test('the messages of cluster version 7 have their golden bytes', async (context) => {
  const scenario = new Scenario()
  await scenario.open()
  context.after(() => scenario.close())
  for (const command of ['noise', 'snapshot S', 'moment', 'past P']) await scenario.run(command)
  for (const kind of ['snapshot', 'look', 'pause', 'close', 'open', 'trace']) {
    const golden = readFileSync(join(import.meta.dirname, `../../../fixtures/cluster-v7/${kind}.bin`))
    assert.deepEqual(encode(scenario.sent(kind)), golden, kind)
  }
})
