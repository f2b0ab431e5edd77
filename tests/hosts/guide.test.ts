/** The whole example of docs/mounted-actors.md does what the guide says. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { freePort } from '../support/ports.ts'
import { projectOf } from './recipes.ts'

test('the to-do list admits only its owner, by credentials or a cookie, and outlasts a deploy', async (t) => {
  const oldPort = String(await freePort())
  const { printed, start, run } = projectOf(t, 'mounted-actors.md', (text) => text.replaceAll('3000', oldPort))
  const old = start('server.ts', { PORT: oldPort, DATA_DIR: 'data' })
  await old.says(/Listening/)
  assert.equal(await run('visitor.ts'), printed)

  const newPort = String(await freePort())
  await start('server.ts', { PORT: newPort, DATA_DIR: 'data' }).says(/Listening/)
  assert.equal((await old.kill('SIGTERM')).code, 0)
  const response = await fetch(`http://127.0.0.1:${newPort}/orbit/v1/actors/todos/ann/list`, {
    method: 'POST',
    headers: { cookie: 'session=session-of-ann' },
  })
  assert.deepEqual(await response.json(), { result: ['Buy tea'] })
})
