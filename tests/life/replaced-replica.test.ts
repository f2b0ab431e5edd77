/** A replica that was replaced while its node was away is deleted only once another one is seen to lead the shard. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { second } from '@orbitkv/base'
import { recoverCluster, requestSplit } from '@orbitkv/cluster'
import type { Machine } from '@orbitkv/simulation'
import type { Life, Shape } from './life.ts'
import { archiveDelayMs } from './oracle.ts'
import { rehearse } from './rehearsal.ts'
import { restore } from './restore.ts'
import { settle } from './settle.ts'
import { withLife } from './with-life.ts'

const hasCopy = ({ disk, path }: Machine): boolean => disk.exists(`${path}/replicas/0/replica.json`)

interface Options extends Shape {
  readonly before?: (life: Life) => Promise<void>
  readonly whileAway?: (life: Life) => Promise<void>
}

/** The replaced node starts while all others are switched off. */
function withReturnedNode(
  scenario: (life: Life, returned: Machine, others: Machine[]) => Promise<void>,
  { before, whileAway, ...more }: Options = {},
) {
  const shape = { nodes: 4, replicas: 3, shards: 1, ...more }
  return withLife(async (life) => {
    const { primary: site, clock } = life
    const returned = site.machines.find(hasCopy)!
    const others = site.machines.filter((machine) => machine !== returned)
    await before?.(life)
    await clock.sleep(second)
    site.switchOff(returned)
    await clock.sleep(20 * second)
    assert.ok(others.every(hasCopy))
    await whileAway?.(life)
    for (const machine of others) site.switchOff(machine)
    site.switchOn(returned)
    await clock.sleep(20 * second)
    await scenario(life, returned, others)
  }, shape)
}

test('a replaced replica that is the last copy can be recovered', () =>
  withReturnedNode(async ({ primary: site, clients }) => {
    await recoverCluster(site.connect(), { peers: [], acceptDataLoss: true })
    await clients.audit(site)
  }))

test('a replaced replica serves no reads while it is kept', () =>
  withReturnedNode(async (_, returned) => {
    assert.ok(hasCopy(returned))
    assert.equal(returned.workerFor(0)!.host.shard(0), undefined)
  }))

test('a replaced replica is deleted when the others return', () =>
  withReturnedNode(async (life, returned, others) => {
    const client = life.primary.connect()
    await client.metadata.refresh()
    // Otherwise the plan would give the shard back to this node.
    await client.metadata.update('nodes', returned.name, (node) => ({ ...node!, state: 'draining' }))
    for (const machine of others) life.primary.switchOn(machine)
    assert.ok(await life.until(() => !hasCopy(returned)))
  }))

async function splitTwice(life: Life): Promise<void> {
  const client = life.primary.connect()
  for (const parent of [0, 1]) {
    await requestSplit(client, { parent, first: 4096 * (parent + 1) })
    assert.ok(await life.until(() => client.metadata.refresh().then(() => client.config.split === undefined)))
  }
  await life.clock.sleep(archiveDelayMs)
}

async function writeUnarchived({ bucket, clients }: Life): Promise<void> {
  bucket.refused = /^shard/
  await clients.write(16)
}

for (const shape of [{ backend: 'mmap', workers: [2] }, { backend: 'lsm_tree' }] as const) {
  test(`a last copy on ${shape.backend} from before two splits starts all three shards`, () =>
    withReturnedNode(
      async (life) => {
        const site = life.primary
        await recoverCluster(site.connect(), { peers: [], acceptDataLoss: true })
        await life.clients.audit(site)
        life.bucket.refused = undefined
        await life.clock.sleep(2 * archiveDelayMs)
        await restore(life)
        await settle(life)
      },
      { ...shape, before: writeUnarchived, whileAway: splitTwice },
    ))
}

test('a restore that goes back to a split stops before its freeze', () =>
  withReturnedNode(
    async ({ primary: site, clients, clock }) => {
      await assert.rejects(recoverCluster(site.connect(), { peers: [], acceptDataLoss: true }), /--restore 1,2 /)
      await clock.sleep(archiveDelayMs)
      const { keys } = await rehearse(site, site.id, undefined)
      assert.equal(keys.length, clients.model.writes.length)
    },
    {
      whileAway(life) {
        life.bucket.refused = /^shard-00[12]/
        return splitTwice(life)
      },
    },
  ))
