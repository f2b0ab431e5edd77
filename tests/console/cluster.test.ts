/** The console's journeys on three nodes. */

import { test } from 'node:test'
import { missingEtcd, TestCluster } from '../cluster/harness.ts'
import { temporaryFolder } from '../support/files.ts'
import { noChromium } from './browser.ts'
import { environmentIn, runJourneys } from './journeys.ts'

test('the console on three nodes', { skip: noChromium || missingEtcd }, async (t) => {
  const env = { ...environmentIn(temporaryFolder(t).path), ORBIT_CLUSTER_SHARDS: '3' }
  const cluster = await new TestCluster(t, { env }).start()
  const [node] = cluster.nodes
  await runJourneys(t, node.url, node.ports.redis).finally(() => cluster.close())
})
