/** The values and records of format 6: over HTTP, and beside nodes that do not know them. */

import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { World } from '@orbitkv/actors/suite'
import { copyValue } from '@orbitkv/engine'
import { clusterVersions } from '@orbitkv/routing'
import { actorsOf, createClient } from 'orbitkv/client'
import { temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'
import { Shipment } from './golden-v6.ts'
import { take } from './harness.ts'

const module = `
import { defineActor } from 'orbitkv/actors'
export const Echo = defineActor({
  name: 'echo',
  state: () => ({}),
  methods: {
    echo: (ctx, ...args) => args,
    begin: (ctx) => ctx.start('listen'),
    async listen(ctx) {
      for (;;) ctx.emit('heard', [await ctx.waitFor('s')])
    },
  },
})`

test('a client gets structured values back, and plain JSON keeps its meaning', async (t) => {
  const { path } = temporaryFolder(t)
  writeFileSync(join(path, 'actors.mjs'), module)
  const server = await startServer([
    '--data',
    join(path, 'data'),
    '--http-port',
    '0',
    '--actors',
    join(path, 'actors.mjs'),
  ])
  const { url } = server.listeners.http
  const client = createClient(url, { timeout: 60_000 })
  try {
    const actors = actorsOf(client)
    const args = [undefined, { at: new Date(0), map: new Map([[1n, new Set([Uint8Array.of(1), Number.NaN])]]) }]
    assert.deepEqual(await actors.call('echo', 'a', 'echo', args), args)
    await assert.rejects(actors.query('echo', { ids: undefined } as object), { code: 'actors.bad_argument' })

    await actors.call('echo', 'a', 'begin')
    for (const value of [[], [undefined], [args]])
      await actors.runs.signal({ type: 'echo', actor: 'a', id: 'listen' }, 's', ...(value as []))
    const events = await take(actors.subscribe('echo', 'a', { from: 'start' }), 3)
    assert.deepEqual(
      events.map(({ data }) => data),
      [[true], [undefined], [args]],
    )

    const post = (body: object) => fetch(`${url}/v1/actors/echo/a/echo`, { method: 'POST', body: JSON.stringify(body) })
    const plain = [null, '1970-01-01T00:00:00.000Z', { types: [['Date', 'args', 1]] }]
    assert.deepEqual(await (await post({ args: plain })).json(), { result: plain })
    for (const type of [
      ['constructor', 'args', 0],
      ['Map', 'args', 1],
      ['BigInt', 'args', 1],
      ['Date', 'args', 9],
    ])
      assert.equal((await post({ args: plain, types: [type] })).status, 400, String(type))
  } finally {
    await client.close()
    await server.stop()
  }
})

test('until every node knows format 6, nothing is written in it', async (t) => {
  const world = new World(t)
  const { actors, router } = await world.host([Shipment])
  router.clusterVersion = clusterVersions.actorRecords - 1
  for (const [method, ...args] of [['note', new Date(0)], ['begin']] as [string][])
    await assert.rejects(actors.call('shipment', 'a', method, args), /until every node of the cluster is upgraded/)
  for (const value of [new Date(0), undefined])
    await assert.rejects(actors.runs.signal({ type: 'shipment', actor: 'a', id: 'x' }, 'go', value), /until every node/)
  await Promise.all([actors.call('shipment', 'parent', 'order'), world.pass(1000)])
  assert.deepEqual(Object(await actors.call('shipment', 'parent', 'read')).log, ['delivered', 'shipped'])
  const formats = () => Array.from(actors.store.owner.range(352, {}), (record) => copyValue(record)[0])
  assert.deepEqual(formats(), [1, 1])
  router.clusterVersion++
  await actors.call('shipment', 'parent', 'note', [1])
  assert.deepEqual(formats().sort(), [1, 6])
})
