/**
 * A command that blocks the event loop reports progress, so that a cluster does not take its worker for hung and
 * replace it.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { onProgress, stepsPerProgressReport } from '@orbitkv/runtime'
import { encode, startTestServer } from './server-suite.ts'

const count = 4 * stepsPerProgressReport
const members = Array.from({ length: count }, (_, index) => (index * 7919) % count)

test('large commands report progress in each of their phases', async (t) => {
  const server = await startTestServer()
  t.after(() => server.close())
  const client = await server.connect()
  let reports = 0
  t.after(onProgress(() => reports++))
  const assertPasses = async (passesMin: number, request: string): Promise<void> => {
    reports = 0
    assert.doesNotMatch(await client.say(request), /^-/m)
    const passes = ((reports + 1) * stepsPerProgressReport) / count
    assert.ok(passes >= passesMin, `${request.slice(0, 40)} reported ${passes} steps per element`)
  }
  // SADD makes two passes over the elements: one to stage the changes and one to write them.
  await assertPasses(2, encode(['SADD', 'set', ...members]))
  await assertPasses(3, encode(['SUNIONSTORE', 'copy', 'set']))
  await assertPasses(2, encode(['SINTERCARD', 2, 'set', 'copy']))
  // A sort makes about ten comparisons per element here.
  await assertPasses(5, encode(['SORT', 'set', 'LIMIT', 0, 1]))
  await client.call('ZADD', 'zset', ...members.flatMap((member, index) => [member, index]))
  await assertPasses(5, encode(['ZUNION', 2, 'set', 'zset']))
  await assertPasses(2, `MULTI\r\n${members.map((member) => `SET ${member} 1\r\n`).join('')}EXEC\r\n`)
  await assertPasses(1, 'MULTI\r\nKEYS *x\r\nEXEC\r\n')
  await client.call('SET', 'text', 'a'.repeat(2000))
  await assertPasses(2, encode(['LCS', 'text', 'text', 'LEN']))
})
