/** What released scripts expect of an import from Redis. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runInProcess } from '@orbitkv/node/in-process'
import { temporaryFolder } from '../support/files.ts'
import { skip, startSource, startTarget } from './redis-servers.ts'

test('?db= selects no database, in the source or in --url', { skip }, async (t) => {
  const folder = temporaryFolder(t).path
  const source = await startSource(t)
  await source.client.pipeline(
    [0, 2, 3].flatMap((database) => [
      ['SELECT', database],
      ['SET', 'home', database],
    ]),
  )
  for (const database of ['0', '2']) {
    const url = `${(await startTarget(t)).url}?db=3`
    const { code, stderr } = await runInProcess(['import', `${source.url}/${database}?db=3`, '--url', url], { folder })
    assert.equal(code, 0, stderr)
    assert.equal((await runInProcess(['get', 'home', '--url', url], { folder })).stdout.trim(), database)
  }
})

test('the users of the source are no omission', { skip }, async (t) => {
  const source = await startSource(t)
  await source.client.call('ACL', 'SETUSER', 'app')
  const folder = temporaryFolder(t).path
  const { code, stdout, stderr } = await runInProcess(['import', source.url, '--data', 'data', '--json'], { folder })
  assert.equal(code, 0, stderr)
  assert.deepEqual(JSON.parse(stdout).notes, [])
})
