/** The console on a small and a large cluster. The status is a real server's, with more nodes and shards. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'
import { launch, noChromium, openPage } from './browser.ts'

test('a small cluster shows every node and shard, and a large one what is wrong', { skip: noChromium }, async (t) => {
  const launching = launch()
  t.after(async () => (await launching).close())
  const server = await startServer(['--http-port', '0'], { folder: temporaryFolder(t).path })
  t.after(() => server.stop())
  const { url } = server.listeners.http
  const real = (await (await fetch(`${url}/v1/status`)).json()) as { nodes: object[] }
  let [size, downZone] = [3, '']
  const status = () => {
    const nodes = Array.from({ length: size }, (_, i) => {
      const zone = 'abc'[i % 3]
      return { ...real.nodes[0], id: `n${i}`, zone, state: zone === downZone ? 'down' : 'up' }
    })
    const shards = Array.from({ length: 3 * size }, (_, id) => {
      const health = downZone && id === 7 ? 'unavailable' : 'healthy'
      return { id, health, epoch: 1, leader: 'n0', replicas: [{ node: 'n0', role: 'leader', state: 'in-sync' }] }
    })
    return { ...real, isCluster: true, nodes, shards }
  }
  const { page, problems } = await openPage(await launching, `${url}/#/cluster`)
  await page.route('**/v1/status', (route) => route.fulfill({ json: status() }))
  const rowsOf = (name: string) => page.getByRole('table', { name, exact: true }).locator('tbody tr')
  const textsOf = async (name: string) =>
    (await rowsOf(name).allInnerTexts()).map((row) => row.split(/\s+/).join(' ').trim())

  await page.getByText('leads 9 of 9 shards').waitFor()
  assert.deepEqual([await rowsOf('Shards').count(), await rowsOf('Nodes by state').count()], [9, 0])

  size = 99
  await page.getByRole('heading', { name: '99 nodes' }).waitFor()
  downZone = 'c'
  await page.getByRole('log').getByText('33 nodes are down').waitFor()
  assert.deepEqual(await textsOf('Nodes by state'), [
    'down c 33 of 33 n2, n5, n8, n11, n14, n17 and 27 more',
    'up a 33 of 33',
    'up b 33 of 33',
  ])
  assert.deepEqual(await textsOf('Shards by health'), ['unavailable 1 7', 'healthy 296'])
  await page.getByText('Every shard').click()
  assert.match(await rowsOf('Shards').first().innerText(), /^7\s+unavailable/)
  assert.deepEqual([await rowsOf('Shards').count(), problems], [297, []])
})
