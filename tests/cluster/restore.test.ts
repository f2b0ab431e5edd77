/** A small run of restore-drill.ts. `npm run test:restore` runs a large one. */

import { test } from 'node:test'
import { missingEtcd } from './harness.ts'
import { restoreDrill } from './restore-drill.ts'

test('each node restores its own shards', { skip: missingEtcd }, (t) =>
  restoreDrill(t, { from: 1, to: [2], shards: 3, values: 64 }),
)
