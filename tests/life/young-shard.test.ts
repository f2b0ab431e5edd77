/** A shard that is lost before its own archive can be restored still has what its parent had archived of its slots. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { second } from '@orbitkv/base'
import { recoverCluster, requestSplit } from '@orbitkv/cluster'
import { backUp, prune } from './backups.ts'
import type { Life } from './life.ts'
import { archiveDelayMs } from './oracle.ts'
import { rehearse } from './rehearsal.ts'
import { restore } from './restore.ts'
import { settle } from './settle.ts'
import { backupSettings, type Site } from './site.ts'
import { withLife } from './with-life.ts'

type Sources = Record<number, 'backup' | 'nothing'>

async function split(life: Life, parent: number, first: number): Promise<void> {
  const client = life.primary.connect()
  await requestSplit(client, { parent, first })
  await life.until(() => client.metadata.refresh().then(() => client.config.split === undefined))
}

async function loseDisk({ primary: site, bucket, clock }: Life): Promise<void> {
  const [machine] = site.machines
  machine.wipe()
  site.switchOn(machine)
  bucket.refused = undefined
  await clock.sleep(8 * second)
}

function recover({ primary }: Life, chosen: Sources): Promise<unknown> {
  const sources = new Map(Object.entries(chosen).map(([shard, source]) => [Number(shard), source]))
  return recoverCluster(primary.connect(), { peers: [], acceptDataLoss: true, sources })
}

/** Restores the moments at which one shard's new history has begun, and the next one's has not. */
async function assertRestorableAtRecoveries(life: Life, site: Site, ids: readonly string[]): Promise<void> {
  const times = [...life.bucket.objects.keys()].flatMap((key) => /-branch-.*-(\d+)$/.exec(key)?.[1] ?? []).map(Number)
  assert.ok(times.length > 0)
  site.cluster.heal()
  for (const time of times.flatMap((start) => [start - 1, start])) {
    const { keys } = await rehearse(site, site.id, { time })
    assert.deepEqual(
      ids.filter((id) => !keys.some((key) => key.endsWith(id))),
      [],
    )
  }
}

/** Every write is archived before the split, and the model is told of no loss. */
const cases: Record<string, (life: Life) => Promise<unknown>> = {
  async 'no archive has the split'(life) {
    life.bucket.refused = /^(shard|sets)/
    await split(life, 0, 4096)
    await loseDisk(life)
    await recover(life, { 0: 'backup', 1: 'backup' })
  },
  async "the parent's backups have gone on, and were pruned"(life) {
    life.bucket.refused = /^shard-001/
    await split(life, 0, 4096)
    await life.clock.sleep(backupSettings.keep + 2 * backupSettings.fullEvery)
    await loseDisk(life)
    await prune(life)
    await recover(life, { 0: 'backup', 1: 'backup' })
  },
  async 'the target has never heard of it, and was pruned'(life) {
    life.bucket.refused = /^shard-001|^sets\/.*-1-/
    await split(life, 0, 4096)
    await life.clock.sleep(backupSettings.keep + 2 * backupSettings.fullEvery)
    await loseDisk(life)
    await prune(life)
    await recover(life, { 0: 'backup', 1: 'backup' })
  },
  async "only the new shard's log has the split"(life) {
    life.bucket.refused = /^shard-000|^shard-001.*manifests\/./
    await split(life, 0, 4096)
    await life.clock.sleep(archiveDelayMs)
    await loseDisk(life)
    await recover(life, { 0: 'backup', 1: 'backup' })
  },
  async 'the parent is recovered first'(life) {
    life.bucket.refused = /^shard/
    await split(life, 0, 4096)
    await loseDisk(life)
    await assert.rejects(recover(life, { 0: 'backup' }), /--restore 1 /)
    await life.clock.sleep(archiveDelayMs)
    await recover(life, { 1: 'backup' })
  },
  async 'the parent has been started empty'(life) {
    life.bucket.refused = /^shard/
    await split(life, 0, 1)
    await loseDisk(life)
    await assert.rejects(recover(life, { 0: 'nothing' }), /--restore 1 /)
    await life.clock.sleep(archiveDelayMs)
    await recover(life, { 1: 'backup' })
  },
  async 'the parent has no backup either'(life) {
    life.bucket.refused = /^(shard|sets)/
    await split(life, 0, 4096)
    await split(life, 1, 8192)
    await loseDisk(life)
    await recover(life, { 0: 'backup', 1: 'backup', 2: 'backup' })
  },
}

for (const backend of ['mmap', 'lsm_tree'] as const) {
  const shape = { backend, nodes: 1, replicas: 1, shards: 1 }
  for (const [name, loseAndRecover] of Object.entries(cases)) {
    test(`a new shard on ${backend} is recovered, and continues the archive, if ${name}`, () =>
      withLife(async (life) => {
        await backUp(life)
        await life.clients.write(16)
        await life.clock.sleep(archiveDelayMs)
        const site = life.primary
        const ids = life.clients.model.writes.map(({ id }) => id)
        site.slowShards = [1, 2]
        await loseAndRecover(life)
        await life.clients.audit(life.primary)
        await life.clients.write(8)
        await life.clock.sleep(2 * archiveDelayMs)
        await restore(life)
        await settle(life)
        await assertRestorableAtRecoveries(life, site, ids)
      }, shape))
  }

  for (const recovered of [{ 0: 'backup' }, { 0: 'backup', 1: 'backup' }] as const)
    test(`a restore on ${backend} has the keys of two new shards after a recovery of ${Object.keys(recovered)}`, () =>
      withLife(async (life) => {
        await backUp(life)
        life.bucket.refused = /^shard/
        await split(life, 0, 4096)
        await split(life, 1, 8192)
        await loseDisk(life)
        await assert.rejects(recover(life, recovered), /--restore (1,)?2 /)
        await life.clock.sleep(archiveDelayMs)
        await restore(life)
        await settle(life)
      }, shape))
}
