/** The window of a client's calls to one actor, against an API whose replies the test decides. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep, setImmediate as turn } from 'node:timers/promises'
import { type Api, type ApiCall, type Client, clientErrors } from '@orbitkv/client'
import { actorsOf } from './client-actors.ts'

const actorsWith = (write: (call: ApiCall) => Promise<unknown>) =>
  actorsOf({ api: { write, nodes: { home: { origin: 'http://127.0.0.1' } } } as unknown as Api } as Client)

/** Actors whose calls never end. `sent` has the method of each request, in the order of sending. */
function silentActors() {
  const sent: string[] = []
  const actors = actorsWith(async (call) => {
    await call.obtainHeaders?.()
    return call.runAttempt!(() => new Promise(() => sent.push(call.path.split('/').at(-1)!)), call.path)
  })
  return { actors, sent }
}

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
  const actors = actorsWith(write)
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

test('a window full of calls that wait for a later one lets it through', { timeout: 60_000 }, async (t) => {
  const { actors, sent } = silentActors()
  for (let n = 0; n < 1020; n++) void actors.call('latch', 'a', 'wait')
  void actors.call('latch', 'a', 'release')
  await turn()
  assert.ok(sent.length < 1020)
  while (sent.at(-1) !== 'release') await sleep(50, undefined, { signal: t.signal })
  assert.equal(sent.length, 1021)
})

test('each function for credentials is one caller, whose calls wait for each other and for nobody else', async () => {
  const { actors, sent } = silentActors()
  let logIn = (_name: string) => {}
  const login = new Promise<string>((resolve) => (logIn = resolve))
  let session: string | undefined
  const ann = { credentials: () => session ?? login }
  void actors.call('room', 'a', 'first', [], ann)
  session = 'ann'
  void actors.call('room', 'a', 'second', [], ann)
  void actors.call('room', 'a', 'ofBob', [], { credentials: async () => 'bob' })
  void actors.call('room', 'a', 'anonymous')
  await turn()
  logIn('ann')
  assert.deepEqual(sent.splice(0).sort(), ['anonymous', 'ofBob'])
  await turn()
  assert.deepEqual(sent, ['first', 'second'])
})

test('a call that has timed out once never ends with an error that says it did not run', async () => {
  const failures = [clientErrors.timeout(), clientErrors.unreachable()]
  const actors = actorsWith(async (call) => {
    if (!call.path.endsWith('last')) return call.runAttempt!(async () => ({}), call.path)
    void call.runAttempt!(() => new Promise(() => {}), call.path)
    await turn()
    throw failures.shift()
  })
  for (let n = 0; n < 1000; n++) void actors.call('counter', 'a', 'add')
  await assert.rejects(actors.call('counter', 'a', 'last'), { code: 'client.timeout' })
  assert.deepEqual(failures, [])
})
