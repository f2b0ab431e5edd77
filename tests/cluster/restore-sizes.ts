/** `npm run test:restore`: a cluster of four nodes is restored onto three and onto five. */

import { test } from 'node:test'
import { restoreDrill } from './restore-drill.ts'

test('four nodes restore onto three and onto five', (t) =>
  restoreDrill(t, { from: 4, to: [3, 5], shards: 8, values: 4096 }))
