/** Mounted actors give the answers of one process that never stops, through deploys, kills and edits. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { mountActors as handlerOf } from '@orbitkv/http/actors'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { open } from 'orbitkv'
import { actorHandler, mountActors } from 'orbitkv/actors/http'
import { actorsOf } from 'orbitkv/client'
import { temporaryFolder } from '../support/files.ts'
import { orbit, orbitOk, preferThisProcess, Run } from '../support/orbit.ts'
import { nodeFlags, TestProcess } from '../support/process.ts'
import { eventually } from '../support/wait.ts'
import { clientOf, listen } from './application.ts'
import { jobOf } from './instance.ts'

preferThisProcess()

function site(t: TestContext) {
  const folder = temporaryFolder(t).path
  const data = join(folder, 'data')
  const Job = jobOf('new', folder)
  const actors = mountActors(data, { actors: [Job], handleSignals: false, onError() {} })
  async function startOld(...args: string[]) {
    const old = new TestProcess(
      [process.execPath, ...nodeFlags, `${import.meta.dirname}/instance.ts`, 'old', ...args],
      { folder },
    )
    t.after(() => old.kill())
    return { old, url: (await old.says(/http\S+/))[0] }
  }
  t.after(() => actors.close())
  const effects = (): string[] => readFileSync(join(folder, 'effects'), 'utf8').trim().split('\n')
  const finish = (step: string): void => writeFileSync(join(folder, step), '')
  return { folder, data, Job, actors, startOld, effects, finish }
}

for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
  test(`a second instance serves through the first, and takes over at its ${signal}`, async (t) => {
    const { Job, actors, startOld, effects, finish } = site(t)
    const { old, url } = await startOld('closes')
    const counter = actors.get(Job, 'counter')
    assert.equal(await counter.where(), 'old')
    const events = actors.subscribe(Job, 'counter')
    await events.ready
    // Open pages must not keep the old instance alive.
    for (const transport of ['http', 'websocket'] as const) {
      const page = actorsOf(clientOf(t, url, { transport })).connect('job', 'page')
      await page.ready
      page.next().catch(() => {})
    }
    const work = actors.get(Job, 'run').work('charge', 'ship')
    await eventually(effects)
    const calls: Promise<number>[] = []
    const load = setInterval(() => calls.length < 900 && calls.push(counter.add(), counter.add()), 5)
    t.after(() => clearInterval(load))
    await eventually(() => calls[20])
    const ended = old.kill(signal)
    if (signal === 'SIGTERM') {
      await old.says(/stopping/)
      assert.equal(await counter.where(), 'old', 'a slow step holds up no call')
    } else await ended
    for (const step of ['charge', 'ship']) finish(step)
    assert.equal(await work, 'done')
    clearInterval(load)
    const numbers = calls.map((_, index) => index + 1)
    assert.deepEqual(await Promise.all(calls), numbers)
    for (const number of numbers) assert.equal((await events.next()).value?.data, number)
    assert.deepEqual(effects(), ['charge in old', ...(signal === 'SIGKILL' ? ['charge in new'] : []), 'ship in new'])
    const { code, stderr } = await ended
    assert.deepEqual([code, stderr], [signal === 'SIGTERM' ? 0 : null, ''])
  })
}

test('a signal without a listener still ends the process, and the next start resumes its runs', async (t) => {
  const { actors, startOld, effects, finish } = site(t)
  const { old, url } = await startOld()
  const reply = fetch(`${url}/v1/actors/job/a/work`, { method: 'POST', body: '{"args": ["charge", "ship"]}' })
  await eventually(effects)
  const ended = old.kill('SIGTERM')
  await fetch(`${url}/v1/cluster`)
  for (const step of ['charge', 'ship']) finish(step)
  assert.equal(Object(await (await reply).json()).error.code, 'routing.outcome_unknown')
  assert.equal((await ended).signal, 'SIGTERM')
  await actors.start()
  await eventually(() => effects().length > 1)
  assert.deepEqual(effects(), ['charge in old', 'ship in new'])
})

test('an instance without a successor stops waiting for one, and does not deny that a call has run', async (t) => {
  const { startOld, effects, finish } = site(t)
  const { old, url } = await startOld('closes')
  const request = { method: 'POST', headers: { 'idempotency-key': 'k' }, body: '{"args": ["charge", "ship"]}' }
  const reply = fetch(`${url}/v1/actors/job/a/work?timeout=60000`, request)
  await eventually(effects)
  const page = actorsOf(clientOf(t, url, { timeout: 500 }))
  let calls = 0
  const load = setInterval(() => page.call('job', String(calls++), 'add').catch(() => {}), 100)
  t.after(() => clearInterval(load))
  const ended = old.kill('SIGTERM')
  await old.says(/stopping/)
  finish('charge')
  assert.equal(Object(await (await reply).json()).error.code, 'routing.outcome_unknown')
  assert.equal((await ended).code, 0)
})

for (const retryWrites of [true, false]) {
  test(`a stopped mount ${retryWrites ? 'closes' : 'keeps'} the WebSocket of a long call, with retryWrites ${retryWrites}`, async (t) => {
    const { Job, actors, effects, finish } = site(t)
    const clock = new SimulatedClock()
    const stop = new AbortController()
    const handler = handlerOf(
      actors as never,
      { types: [Job] },
      { clock, onError: assert.ifError, stopping: stop.signal },
    )
    const { server, url } = await listen(t, handler.node)
    const upgraded = once(server.on('upgrade', handler.upgrade), 'upgrade')
    const work = actorsOf(clientOf(t, url, { retryWrites })).call('job', 'a', 'work', ['charge'])
    const [, socket] = await upgraded
    await eventually(effects)
    stop.abort()
    await clock.advanceAwaiting(5000)
    const { destroyed } = socket
    finish('charge')
    assert.deepEqual([destroyed, await work, effects()], [retryWrites, 'done', ['charge in new']])
  })
}

test('mounting a directory again replaces the code, and keeps state and connections', async (t) => {
  const { folder, data, Job, actors } = site(t)
  const connection = actors.connect<typeof Job>('job', 'a')
  await connection.ready
  await connection.actor.add()
  assert.throws(() => mountActors(data, { actors: [Job, Job] }), { code: 'actors.bad_definition' })
  assert.equal(mountActors(data, { actors: [jobOf('edited', folder)] }), actors)
  assert.deepEqual([await connection.actor.where(), await connection.actor.add()], ['edited', 2])
  for (const number of [1, 2]) assert.equal((await connection.next()).value?.data, number)
  await actors.close()
  await assert.rejects(actors.start(), { code: 'actors.closed' })
})

test('a mount serves calls while it closes, and then asks clients to try again', async (t) => {
  const { data, Job, actors, effects, finish } = site(t)
  const handler = actorHandler(actors, { types: [Job] })
  const add = () => handler.fetch(new Request('http://127.0.0.1/v1/actors/job/a/add', { method: 'POST', body: '{}' }))
  const work = actors.get(Job, 'run').work('charge')
  await eventually(effects)
  const closed = actors.close()
  const next = mountActors(data, { actors: [Job], handleSignals: false })
  t.after(() => next.close())
  await next.start()
  assert.equal((await add()).status, 200)
  finish('charge')
  await closed
  assert.deepEqual([await work, (await add()).status, await next.get(Job, 'a').add()], ['done', 503, 2])
})

test('a mount recovers from a failed start, and waits for an owner that has no actors', async (t) => {
  const { data, Job, actors } = site(t)
  writeFileSync(data, '')
  await assert.rejects(actors.start(), { code: 'disk.not_a_directory' })
  await assert.rejects(actors.get(Job, 'a').add(), { code: 'disk.not_a_directory' })
  rmSync(data)
  const store = await open(data, { share: true })
  const call = actors.get(Job, 'a').add()
  await eventually(() => actors.start().then(() => true))
  await store.close()
  assert.equal(await call, 1)
})

test('the command line and the console reach mounted actors', async (t) => {
  const { data, actors } = site(t)
  const command = (...args: string[]): string[] => ['actors', ...args, '--data', data]
  assert.match((await orbit(command('list'))).stderr, /no process of this user has opened it/)
  await actors.start()
  assert.equal((await orbitOk(command('call', 'job', 'a/b', 'add'))).stdout, '1\n')
  assert.match((await orbitOk(command('list', 'job'))).stdout, /a\/b/)
  await orbitOk(command('runs'))
  assert.match((await orbit(command('reload'))).stderr, /deploy or restart/)
  const served = new Run(command('console'))
  t.after(() => served.kill())
  const [url] = await served.says(/http[^#]+/)
  assert.match(await (await fetch(url)).text(), /console\.js/)
  const add = (base: string, type = 'job') =>
    fetch(`${base}v1/actors/${type}/a%2Fb/add`, { method: 'POST', body: '{}' })
  assert.deepEqual(await (await add(url)).json(), { result: 2 })
  assert.deepEqual([(await add(url, 'other')).status, (await add(new URL('/', url).href)).status], [404, 404])
  assert.equal((await served.kill('SIGINT')).code, 0)
})
