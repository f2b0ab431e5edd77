/** The console's journeys on a standalone server. */

import { test } from 'node:test'
import { temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'
import { noChromium } from './browser.ts'
import { environmentIn, runJourneys } from './journeys.ts'

test('the console on a server', { skip: noChromium }, async (t) => {
  const folder = temporaryFolder(t).path
  const server = await startServer(['--http-port', '0'], { folder, env: environmentIn(folder) })
  await runJourneys(t, server.listeners.http.url, server.port).finally(() => server.stop())
})
