/** What released scripts expect of an import from Redis. */

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, openSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { runInProcess } from '@orbitkv/node/in-process'
import { temporaryFolder } from '../support/files.ts'
import { launcher } from '../support/orbit.ts'
import { cleanEnvironment, nodeFlags } from '../support/process.ts'
import { eventually } from '../support/wait.ts'
import { textOf } from './redis-contents.ts'
import { skip, startProxy, startSource, startTarget } from './redis-servers.ts'

test('?db= selects no database, in the source or in --url', { skip }, async (t) => {
  const folder = temporaryFolder(t).path
  const source = await startSource(t)
  await source.client.pipeline(
    [0, 2, 3].flatMap((database) => [
      ['SELECT', database],
      ['SET', 'home', database],
    ]),
  )
  for (const database of ['', '2']) {
    const url = `${(await startTarget(t)).url}?db=3`
    const { code, stderr } = await runInProcess(['import', `${source.url}/${database}?db=3`, '--url', url], { folder })
    assert.equal(code, 0, stderr)
    assert.equal((await runInProcess(['get', 'home', '--url', url], { folder })).stdout.trim(), database || '0')
  }
})

test('the copy of a busy source has no other keys than the source', { skip }, async (t) => {
  const folder = temporaryFolder(t).path
  const source = await startSource(t)
  const target = await startTarget(t)
  const proxy = await startProxy(t, source.port)
  proxy.before = async (commands) => {
    if (commands.includes('\r\nSCAN\r\n')) await source.client.call('INCR', 'visits')
  }
  const { code, stderr } = await runInProcess(['import', proxy.url, '--url', target.url], { folder })
  assert.equal(code, 0, stderr)
  assert.match(stderr, /changed during the import/)
  assert.equal(textOf(await target.client.call('DBSIZE')), '1')
})

test('SIGHUP stops an import that a supervisor has started with a log file', { skip }, async (t) => {
  const folder = temporaryFolder(t).path
  const source = await startSource(t)
  const log = openSync(join(folder, 'log'), 'a')
  const args = [...nodeFlags, launcher, 'import', source.url, '--follow']
  const child = spawn(process.execPath, args, { cwd: folder, env: cleanEnvironment(), stdio: ['ignore', log, log] })
  const exited = once(child, 'exit')
  closeSync(log)
  t.after(() => child.kill('SIGKILL'))
  await eventually(async () => readFileSync(join(folder, 'log'), 'utf8').includes('following') || undefined)
  child.kill('SIGHUP')
  assert.deepEqual(await exited, [143, null])
})

test('the users of the source are no omission', { skip }, async (t) => {
  const source = await startSource(t)
  await source.client.call('ACL', 'SETUSER', 'app')
  const folder = temporaryFolder(t).path
  const { code, stdout, stderr } = await runInProcess(['import', source.url, '--data', 'data', '--json'], { folder })
  assert.equal(code, 0, stderr)
  assert.deepEqual(JSON.parse(stdout).notes, [])
})
