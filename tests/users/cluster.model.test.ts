/** Generated lives of a cluster's users, on three real nodes. */

import { test } from 'node:test'
import { seedsFor } from '@orbitkv/base'
import { missingEtcd } from '../cluster/harness.ts'
import { threeNodes } from './deployments.ts'
import { live } from './life.ts'

test('the users survive a restore and a promotion', { skip: missingEtcd }, (t) =>
  live(threeNodes(t), 1, ['command', 'command', 'restore', 'promotion', 'command']),
)

for (const seed of seedsFor('users of a cluster', { kept: [], fresh: 1 }))
  test(`exactly the users in the map get in, seed ${seed}`, { skip: missingEtcd }, (t) => live(threeNodes(t), seed, 12))
