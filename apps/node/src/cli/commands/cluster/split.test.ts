/** `orbit cluster split --dry-run` on a simulated cluster in which one partition has most of the load. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { partitionedTuple, type TupleElement } from '@orbitkv/codecs'
import { KvSession, kvService } from '@orbitkv/kv'
import { SimulatedCluster } from '@orbitkv/simulation'
import { parseArguments } from '../../args/parse.ts'
import type { Context } from '../../context.ts'
import { clusterCommand } from './command.ts'
import { split } from './split.ts'

const keyspace = { name: 'issues', keyCodec: partitionedTuple.name }
const names: [partition: TupleElement, name: string][] = [
  ['acme', '"acme"'],
  ['{é}|"', '"{é}|\\""'],
  [['acme', 7], '["acme",7]'],
  [Uint8Array.of(0, 125, 255), '{"$bytes":"AH3/"}'],
]

for (const [partition, name] of names) {
  test(`a dry run names the hot partition ${name}, although none of its keys is hot`, async () => {
    const cluster = new SimulatedCluster({ seed: 1, nodes: 1, replicas: 1, services: [kvService()] })
    const requests = Array.from({ length: 800 }, (_, at) => {
      const key = partitionedTuple.encode([at % 4 === 0 ? `other${at}` : partition, at]) as Uint8Array
      return { kind: 'get', keyspace, key } as const
    })
    await cluster.run(async () => {
      await cluster.untilHealthy()
      for (let second = 0; second < 5; second++) {
        await cluster.machines[0].request((router) => new KvSession(router, {}).batch(requests))
        await cluster.clock.sleep(1000)
      }
      const args = parseArguments(clusterCommand, ['split', '--dry-run'], {})
      const { document, lines } = await split({ args } as Context, cluster.admin)
      assert.equal(Object(document).shards[0].hotPartition, name)
      const [, shown] = /^shard 0 has 7\d% of its load in slot \d+, mostly on the (.+);/m.exec(lines.join('\n')) ?? []
      assert.equal(shown, `partition ${name}`)
    })
  })
}
