/** A replica whose sync has failed once confirms only what it has written again. Design: docs/decisions/damage.md */

import assert from 'node:assert/strict'
import { type OpenStore, openLogStoreWith } from './machine.ts'
import { present, put, scenario, until } from './scenario-suite.ts'

/** Together they fill several blocks, so that a later append does not write them all again. */
const keys = Array.from({ length: 12 }, (_, index) => `key ${index}`.padEnd(500, '.'))

/**
 * Only the buffered path can leave a page that merely looks stored. A failed direct write may tear the log instead, and the
 * replica then waits for the absent voter, as the drills of damaged tails check.
 */
const openStore: OpenStore = (path, options) => openLogStoreWith('off', path, options)

for (const role of ['follower', 'leader']) {
  scenario(
    `a ${role} whose sync has failed keeps what it confirms later`,
    async (cluster, leader, a, absent) => {
      const [victim, other] = role === 'leader' ? [leader, a] : [a, leader]
      // Every quorum now includes the victim.
      absent.crash('keep-all')
      victim.disk.fail({ operation: 'sync', pathEnd: '.log', error: 'failed' })
      await put(other, keys).catch(() => undefined)
      await until(cluster, () => cluster.trace.some((line) => line.includes('reopening a failed store')))
      await cluster.clock.sleep(5000)
      await put(other, ['later'])
      assert.deepEqual(await present(other, keys), keys)

      other.crash('keep-all')
      victim.crash('drop-all')
      for (const machine of [victim, absent]) machine.start()
      await cluster.clock.sleep(10_000)
      assert.deepEqual(await present(absent, [...keys, 'later']), [...keys, 'later'])
    },
    { openStore },
  )
}

scenario(
  'a follower whose disk has forgotten what it synced gives up its identity',
  async (cluster, leader, victim) => {
    cluster.checksInvariants = false
    await cluster.clock.sleep(1000)
    const idOf = (): string => victim.running!.node.replica(0).id
    const before = idOf()
    victim.disk.syncLies = true
    await put(leader, keys)
    await cluster.clock.sleep(100)
    victim.crash('drop-all')
    victim.disk.syncLies = false
    victim.start()
    await cluster.clock.sleep(3000)
    await cluster.verify()
    assert.notEqual(idOf(), before)
  },
  { openStore },
)
