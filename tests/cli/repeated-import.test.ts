/** Running an import again continues it: after a busy source, and with the flag that its error has advised. */

import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { runInProcess } from '@orbitkv/node/in-process'
import { temporaryFolder } from '../support/files.ts'
import { skip, startProxy, startSource } from './redis-servers.ts'

test('a second pass copies what a busy Redis has changed', { skip }, async (t) => {
  const folder = temporaryFolder(t).path
  const source = await startSource(t)
  const proxy = await startProxy(t, source.port)
  proxy.before = async (commands) => {
    if (commands.includes('\r\nSCAN\r\n')) await source.client.call('INCR', 'visits')
  }
  const args = ['import', proxy.url, '--data', 'data']
  assert.match((await runInProcess(args, { folder })).stderr, /cli\.source_still_written/)
  proxy.before = async () => {}
  const { code, stderr } = await runInProcess(args, { folder })
  assert.equal(code, 0, stderr)
})

test('--on-error skip continues the import whose error has advised it', async (t) => {
  const folder = temporaryFolder(t).path
  writeFileSync(join(folder, 'rows.csv'), 'id,name\n1,a\n2\n3,c\n')
  const args = ['import', 'rows.csv', '--key', 'id', '--data', 'data']
  assert.match((await runInProcess(args, { folder })).stderr, /--on-error skip/)
  const { code, stderr } = await runInProcess([...args, '--on-error', 'skip'], { folder })
  assert.equal(code, 0, stderr)
})
