/** Generated lives of a single server's users. It needs its own process, in which the server runs. */

import { test } from 'node:test'
import { seedsFor } from '@orbitkv/base'
import { preferThisProcess } from '../support/orbit.ts'
import { singleServer } from './deployments.ts'
import { live } from './life.ts'

preferThisProcess()

for (const seed of seedsFor('users of a server', { kept: [], fresh: 4 }))
  test(`exactly the users in the map get in, seed ${seed}`, (t) => live(singleServer(t, 1), seed, 12))

test('the same holds with two workers', (t) => live(singleServer(t, 2), 1, 12))
