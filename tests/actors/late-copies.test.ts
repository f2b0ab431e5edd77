/** A call of an actor runs once, however late a copy of its request arrives. */

import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { actorsOf, connect } from 'orbitkv/client'
import { temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'
import { Counter } from './harness.ts'

test('a shard remembers a call until its deadline, and refuses it afterwards', async (t) => {
  const { path } = temporaryFolder(t)
  const harness = pathToFileURL(join(import.meta.dirname, 'harness.ts'))
  writeFileSync(join(path, 'actors.mjs'), `export { Counter } from '${harness}'`)
  const server = await startServer([
    '--data',
    join(path, 'data'),
    '--http-port=0',
    '--actors',
    join(path, 'actors.mjs'),
  ])
  try {
    const { url } = server.listeners.http
    const client = await connect(url, { timeout: 60_000 })
    t.after(() => client.close())
    const counter = actorsOf(client).get(Counter, 'a')
    assert.equal(await counter.add(1), 1)
    const headers = {
      'idempotency-key': 'k',
      'orbit-deadline': `${Date.now() + 3000}`,
      'content-type': 'application/json',
    }
    const request = { method: 'POST', headers, body: '{ "args": [1] }' }
    const replies: { result?: number; error?: { code: string } }[] = []
    await eventually(async () => {
      replies.push((await (await fetch(`${url}/v1/actors/counter/a/add?idempotencyTtl=1`, request)).json()) as object)
      return replies.at(-1)!.result !== 2
    })
    assert.deepEqual([replies[0].result, replies.at(-1)!.error?.code], [2, 'routing.bad_deadline'])
    assert.equal(await counter.read(), 2)
  } finally {
    await server.stop()
  }
})
