/** The window of a client's calls to one actor, against an API whose replies the test decides. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as turn } from 'node:timers/promises'
import { type Api, type ApiCall, type Client, clientErrors } from '@orbitkv/client'
import { actorsOf } from './client-actors.ts'

test('calls beyond the window wait, and outlast a timeout only while the queue advances', async () => {
  const sent: { key: string; after: string | undefined; succeed: () => void }[] = []
  const timeouts = new Set<() => void>()
  let keys = 0
  const write = (call: ApiCall) =>
    new Promise((resolve, reject) => {
      const key = call.headers?.['idempotency-key'] ?? String(keys++)
      const send = (headers: Record<string, string>) =>
        new Promise((succeed) =>
          sent.push({ key, after: headers['orbit-after'], succeed: () => succeed({ result: 'ok' }) }),
        )
      timeouts.add(() => reject(clientErrors.timeout()))
      call.runAttempt!(send, key).then(resolve)
    })
  async function timeOut(): Promise<void> {
    await turn()
    for (const fire of [...timeouts]) if (timeouts.delete(fire)) fire()
    await turn()
  }
  const actors = actorsOf({ api: { write } as unknown as Api } as Client)
  const calls = Array.from({ length: 1003 }, (_, n) =>
    actors.call('counter', 'a', 'add', [], n === 1002 ? { timeout: 5 } : {}).catch(({ code }) => code),
  )
  assert.deepEqual([sent.length, sent[0].after, sent[999].after], [1000, undefined, '998'])
  for (const { succeed } of sent.splice(0)) succeed()
  await timeOut()
  assert.deepEqual(
    sent.map(({ key }) => key),
    ['1000', '1001', '1002', '1000', '1001'],
  )
  sent[3].succeed()
  await timeOut()
  await timeOut()
  assert.deepEqual((await Promise.all(calls)).slice(999), ['ok', 'ok', 'client.timeout', 'client.timeout'])
})
