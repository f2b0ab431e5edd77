/** Restores to a point at which a recovery has reached one shard, and not yet the other. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Moment } from '@orbitkv/backup'
import { second } from '@orbitkv/base'
import { recoverCluster } from '@orbitkv/cluster'
import { verify } from './backups.ts'
import type { Life } from './life.ts'
import { archiveDelayMs } from './oracle.ts'
import { rehearse } from './rehearsal.ts'
import { withLife } from './with-life.ts'
import { transactions } from './workloads/keys.ts'

const shape = { nodes: 3, replicas: 3, shards: 2, workloads: [transactions] }

/** The survivor lacks transactions that the backups have. The command is interrupted before it forces shard 1. */
async function recoverFirstShard({ primary: site, clients, clock }: Life): Promise<void> {
  const [survivor, ...others] = site.machines
  await clock.sleep(2 * second)
  site.switchOff(survivor)
  await clock.sleep(5 * second)
  await clients.write(24)
  await clock.sleep(archiveDelayMs)
  for (const machine of others) site.switchOff(machine)
  site.switchOn(survivor)
  await clock.sleep(second)
  const onRecovered = () => assert.fail('interrupted')
  await assert.rejects(recoverCluster(site.connect(), { peers: [], acceptDataLoss: true, onRecovered }), /interrupted/)
  await clock.sleep(archiveDelayMs + 2 * second)
}

async function halvesAt(life: Life, moment: Moment) {
  const restored = await rehearse(life.primary, life.primary.id, moment)
  const pairs = restored.keys.filter((key) => key.startsWith('pair:'))
  const parts = [...Map.groupBy(pairs, (key) => key.split('}')[1]).values()]
  assert.ok(parts.length > 0)
  return { ...restored, halves: parts.filter((keys) => keys.length < 2).flat() }
}

test('a shard that awaits its recovery is restored without the transactions that both shards give up', () =>
  withLife(async (life) => {
    await recoverFirstShard(life)
    const time = life.clock.now()
    await recoverCluster(life.primary.connect(), { peers: [], acceptDataLoss: true })
    await life.clock.sleep(archiveDelayMs)
    const { halves, losses, warnings, stores } = await halvesAt(life, { time })
    assert.deepEqual(halves, [])
    assert.deepEqual([losses.map(({ shard }) => shard), warnings], [[1], []])
    assert.ok(stores[0].revision > 10 ** 9, 'the recovered shard keeps its new history')
  }, shape))

test('if nothing shows that the other shard gives them up, it keeps its parts, and the plan says so', () =>
  withLife(async (life) => {
    await recoverFirstShard(life)
    const verified = await verify(life)
    const { halves, losses, warnings } = await halvesAt(life, undefined)
    assert.ok(halves.length > 0)
    assert.match(String(warnings), /^shard 1 may hold parts of transactions that a recovery of shard 0 gave up/)
    assert.deepEqual([losses, verified.warnings], [[], warnings])

    const [advised] = /\S+Z/.exec(warnings[0])!
    const earlier = await halvesAt(life, { time: Date.parse(advised) })
    assert.deepEqual([earlier.halves, earlier.warnings], [[], []])
  }, shape))
