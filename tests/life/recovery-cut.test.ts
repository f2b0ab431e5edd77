/** A recovery restores several shards from backups that end at different times. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { backupErrors } from '@orbitkv/backup'
import { second } from '@orbitkv/base'
import { type ForcedPlan, recoverCluster } from '@orbitkv/cluster'
import { faults } from '@orbitkv/simulation'
import type { Life } from './life.ts'
import { archiveDelayMs } from './oracle.ts'
import { restore } from './restore.ts'
import { backupSettings } from './site.ts'
import { withLife } from './with-life.ts'
import { transactions } from './workloads/keys.ts'

const shape = { nodes: 3, replicas: 3, shards: 2, workloads: [transactions] }

/** The archive of shard `behind` lacks the last writes, and the survivor lacks more. The model allows no half of a transaction. */
async function loseMajority(
  { primary: site, clients, clock, bucket }: Life,
  behind: number,
  waitMs: number,
): Promise<void> {
  const [survivor, ...others] = site.machines
  await clock.sleep(2 * second)
  site.switchOff(survivor)
  await clock.sleep(5 * second)
  await clients.write(12)
  await clock.sleep(archiveDelayMs)
  const coveredAt = clock.now()
  bucket.refused = new RegExp(`^shard-00${behind}`)
  await clients.write(24)
  await clock.sleep(archiveDelayMs)
  for (const machine of others) await faults.compact(site.cluster, machine)
  await clock.sleep(waitMs)
  for (const machine of others) site.switchOff(machine)
  bucket.refused = undefined
  site.switchOn(survivor)
  await clock.sleep(second)
  for (const shard of site.shards)
    clients.model.loseAfter({ shard, revision: 0, slots: site.slots, isAlone: false, coveredAt })
}

async function recoverFromBackups(life: Life, shards: number[], onRecovered = (): void => {}): Promise<ForcedPlan[]> {
  const plans: ForcedPlan[] = []
  const sources = new Map(shards.map((shard) => [shard, 'backup'] as const))
  const onForced = (all: readonly ForcedPlan[]): number => plans.push(...all)
  await recoverCluster(life.primary.connect(), { peers: [], acceptDataLoss: true, sources, onForced, onRecovered })
  return plans
}

for (const [backend, where, waitMs] of [
  ['mmap', 'log', 0],
  ['lsm_tree', 'newest base backup', backupSettings.fullEvery],
] as const) {
  test(`transactions stay whole although one shard's ${where} has more of them`, () =>
    withLife(
      async (life) => {
        await loseMajority(life, 1, waitMs)
        const plans = await recoverFromBackups(life, [0, 1])
        await life.clients.audit(life.primary)
        assert.deepEqual(
          plans.map(({ tornWith }) => tornWith),
          [undefined, undefined],
        )
        assert.match(plans[0].losses.join(), /the rest of its backup/)
        await life.clock.sleep(2 * archiveDelayMs)
        await restore(life)
        await life.clock.sleep(5 * second)
        await life.clients.audit(life.primary)
      },
      { ...shape, backend },
    ))
}

for (const pauseMs of [0, archiveDelayMs]) {
  test(`a command that is repeated ${pauseMs} ms after its first shard keeps to the cut`, () =>
    withLife(async (life) => {
      await loseMajority(life, 0, 0)
      await assert.rejects(
        recoverFromBackups(life, [0, 1], () => assert.fail('interrupted')),
        /interrupted/,
      )
      await life.clock.sleep(pauseMs)
      await recoverFromBackups(life, [0, 1])
      await life.clients.audit(life.primary)
    }, shape))
}

test('the plan names a shard that starts from a replica, and so cannot be cut', () =>
  withLife(
    async (life) => {
      await loseMajority(life, 1, 0)
      const plans = await recoverFromBackups(life, [0, 1])
      assert.deepEqual(
        plans.map(({ tornWith }) => tornWith),
        [[2], [2], [0, 1]],
      )
    },
    { ...shape, shards: 3 },
  ))

test('a node that cannot cut backups still restores them, and the plan says so', (t) =>
  withLife(async (life) => {
    await loseMajority(life, 1, 0)
    const client = life.primary.connect()
    const call = client.peers.call.bind(client.peers)
    const failCut: typeof call = (peer, method, body) =>
      method === 'backup-cut' ? Promise.reject(backupErrors.none({ where: 'the target' })) : call(peer, method, body)
    t.mock.method(client.peers, 'call', failCut)
    t.mock.method(life.primary, 'connect', () => client)
    const plans = await recoverFromBackups(life, [0, 1])
    assert.deepEqual(
      plans.map(({ tornWith }) => tornWith),
      [[1], [0]],
    )
    assert.match(plans[0].losses.join(), /cannot be cut together: .*the target/)
    assert.ok(await life.until(() => plans.every(({ id }) => life.primary.cluster.leaderOf(id) !== undefined)))
  }, shape))
