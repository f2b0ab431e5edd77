/** The text of `orbit cluster status`: a small cluster's is that of release 0.7.0, and a large one's begins with a summary. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ClusterStatus, ShardStatus } from '@orbitkv/cluster'
import { statusLines } from './status.ts'

/** Every third node is in zone a, which is down. Shard 1 has no leader, and the nodes of zone b have a slow disk. */
function zoneDown(size: number, shardCount: number): ClusterStatus {
  const nodes = Array.from({ length: size }, (_, i) => ({
    id: `n${i + 1}`,
    zone: 'abc'[i % 3],
    state: 'active' as const,
    lost: false,
    live: i % 3 > 0,
    endpoints: { peer: { host: '127.0.0.1', port: 7000 + i } },
    workers: 1,
    version: i % 3 > 0 ? 5 : undefined,
    problems: i % 3 === 1 ? [{ kind: 'disk-slow' as const, text: `a sync takes ${100 + i} ms` }] : [],
  }))
  const shards = Array.from(
    { length: shardCount },
    (_, id): ShardStatus => ({
      id,
      health: 'under-replicated',
      epoch: 2,
      leader: 'n3',
      revision: 10,
      replicas: [
        { node: 'n3', role: 'leader', state: 'in-sync' },
        { node: 'n2', role: 'follower', state: 'in-sync', lagMs: 1 },
        { node: 'n1', role: 'follower', state: 'unreachable' },
      ],
      ...(id === 1 && { health: 'unavailable', leader: undefined, replicas: [], problem: 'no answer' }),
    }),
  )
  const unservedSlots = [{ first: 50, last: 99 }]
  return { id: 'c1', health: 'unavailable', version: 5, size, replicas: 3, nodes, shards, unservedSlots }
}

test('a small cluster is listed whole, on a terminal too', () => {
  for (const isTerminal of [false, true]) {
    assert.deepEqual(statusLines(zoneDown(3, 2), { isTerminal }), [
      'cluster c1 is unavailable: 3 nodes, 2 shards, 3 replicas each',
      'cluster version 5',
      '',
      'NODE  STATE          ZONE  REDIS  HTTP  PEER            VERSION  WORKERS',
      'n1    down           a     -      -     127.0.0.1:7000  -        1',
      'n2    up, disk-slow  b     -      -     127.0.0.1:7001  5        1',
      'n3    up             c     -      -     127.0.0.1:7002  5        1',
      '',
      'SHARD  HEALTH            EPOCH  REVISION  LEADER  FOLLOWERS',
      '0      under-replicated      2        10  n3      n2 (lag 1 ms), n1 (unreachable)',
      '1      unavailable           2        10  -',
      'slots that no shard serves: 50-99',
      'shard 1: no answer',
      'node n2: a sync takes 101 ms',
    ])
    assert.match(statusLines(zoneDown(16, 64), { isTerminal })[3], /^NODE /)
  }
})

test('a large cluster begins with what is wrong, and a pipe also gets every node and shard', () => {
  const status = zoneDown(100, 300)
  const summary = [
    'cluster c1 is unavailable: 100 nodes, 300 shards, 3 replicas each',
    'cluster version 5',
    '',
    '   NODES  ZONE  STATE          WHICH',
    '34 of 34  a     down           n1, n4, n7, n10, n13, n16, n19, n22 and 26 more',
    '33 of 33  b     up, disk-slow  n2, n5, n8, n11, n14, n17, n20, n23 and 25 more',
    '33 of 33  c     up',
    '',
    'SHARDS  HEALTH            WHICH',
    '     1  unavailable       1',
    '   299  under-replicated  0, 2, 3, 4, 5, 6, 7, 8 and 291 more',
    '',
    'no shard serves 50 slots',
    'shard 1: no answer',
    'node n2 and 32 more: a sync takes 101 ms',
    '',
  ]
  assert.deepEqual(statusLines(status, { isTerminal: true }).slice(0, -1), summary)
  const piped = statusLines(status, { isTerminal: false })
  assert.deepEqual(piped.slice(0, summary.length), summary)
  const count = (pattern: RegExp): number => piped.slice(summary.length).filter((line) => pattern.test(line)).length
  assert.deepEqual([count(/^n\d+ /), count(/^\d+ /), count(/^node n\d+:/)], [100, 300, 33])
})

test('the summary stays short if every node has a problem of its own, and names nodes that it leaves out', () => {
  const status = zoneDown(100, 300)
  const nodes = status.nodes.map((node, i) => ({ ...node, problems: [], warnings: ['x'.repeat(i + 1)] }))
  const lines = statusLines({ ...status, nodes }, { isTerminal: true })
  assert.ok(lines.length < 24)
  assert.match(lines.at(-3)!, /^the full listing has more on node n6, .* and 87 more$/)
})
