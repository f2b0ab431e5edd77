/** The scenarios of ../scenarios, and the requests that paths and pruning cost as a cluster's backups age. */

import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { pickSet, pruneSet } from './index.ts'
import { Scenario } from './scenario-suite.ts'

const folder = join(import.meta.dirname, '../scenarios')

for (const name of readdirSync(folder)) {
  test(`scenario ${name}`, async () => {
    const scenario = new Scenario()
    for (const line of readFileSync(join(folder, name), 'utf8').split(/\r?\n/)) await scenario.run(line)
  })
}

/** Hourly backups by a former leader for a day, and by the next for `days`. A third leader and a new shard have only log parts. */
async function requestsAfter(days: number): Promise<{ restore: number; prune: number }> {
  const scenario = new Scenario()
  const { target, clock, requests } = scenario
  const end = 24 * (days + 1)
  for (let hour = 1; hour <= end; hour++)
    await scenario.run(`0 ${hour <= 24 ? 'a' : 'b'} ${hour % 24 === 1 ? 'full' : 'incremental'} ${hour}..${hour}`)
  for (const line of [`0 b log ${end}..${end + 5}`, `1 c fork ${end + 3}`, `1 c log ${end + 3}..${end + 9}`])
    await scenario.run(line)
  requests.length = 0
  await scenario.run(`? 1 newest = backup b${24 * days} to ${end}, log ${end + 2}, fork ${end + 3}, log ${end + 9}`)
  assert.equal(requests.filter((one) => /^get .*\/manifests\//.test(one)).length, 24 + 2 + Number(days > 1))
  const restore = requests.length
  await scenario.run(`1 c full ${end + 9}..${end + 9}`)
  requests.length = 0
  const reports = await pruneSet(target, await pickSet(target, 'set'), { clock, keepMs: clock.now() - 2 })
  assert.deepEqual(
    reports.map(({ backupsKept, piecesRemoved }) => [backupsKept, piecesRemoved]),
    [
      [24, 0],
      [24 * days, 0],
      [1, 0],
    ],
  )
  return { restore, prune: requests.length }
}

test('a path through log parts reads one chain, and pruning two, after 1 day and after 30', async (t) => {
  const young = await requestsAfter(1)
  const old = await requestsAfter(30)
  t.diagnostic(JSON.stringify({ young, old }))
  assert.equal(old.restore, young.restore + 1)
  assert.ok(old.prune <= young.prune + 24 + 2)
})
