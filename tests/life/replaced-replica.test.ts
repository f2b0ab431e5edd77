/** A replica that was replaced while its node was away is deleted only once another one is seen to lead the shard. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { second } from '@orbitkv/base'
import { recoverCluster } from '@orbitkv/cluster'
import type { Machine } from '@orbitkv/simulation'
import type { Life } from './life.ts'
import { withLife } from './with-life.ts'

const hasCopy = ({ disk, path }: Machine): boolean => disk.exists(`${path}/replicas/0/replica.json`)

/** The replaced node starts while all others are switched off. */
function withReturnedNode(scenario: (life: Life, returned: Machine, others: Machine[]) => Promise<void>) {
  const shape = { nodes: 4, replicas: 3, shards: 1 }
  return withLife(async (life) => {
    const { primary: site, clock } = life
    const returned = site.machines.find(hasCopy)!
    const others = site.machines.filter((machine) => machine !== returned)
    await clock.sleep(second)
    site.switchOff(returned)
    await clock.sleep(20 * second)
    assert.ok(others.every(hasCopy))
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
