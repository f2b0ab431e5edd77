/** Actors on a real server, as a browser's token, a backend and an operator reach them. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, type TestContext, test } from 'node:test'
import { schemas } from '@orbitkv/node'
import { RegExpRouter } from 'hono/router/reg-exp-router'
import type { Actors, DeadLetterPage } from 'orbitkv/actors'
import { actorsOf, type Client, type ConnectOptions, connect } from 'orbitkv/client'
import { assertAccessible, launch, noChromium, openPage } from '../console/browser.ts'
import { orbit, orbitJson, orbitOk, preferThisProcess, type Server, startServer } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'
import { outcomeOf, take } from './harness.ts'

preferThisProcess()

const folder = mkdtempSync(join(tmpdir(), 'orbit-actors-'))
const modulePath = join(folder, 'actors.mjs')
const desk = (mail: string) => `
import { defineActor, TerminalError } from 'orbitkv/actors'
export const Desk = defineActor({
  name: 'desk',
  state: () => ({ n: 0 }),
  internal: ['mail'],
  authenticate({ credentials, user }) {
    if (credentials === undefined && user === undefined) throw new Error('log in first')
    return credentials ?? 'database user ' + user
  },
  onConnect: (ctx) => ctx.emit('welcome', ctx.caller, { to: ctx.connection }),
  methods: {
    who: (ctx) => [ctx.caller, ctx.connection !== undefined],
    count: (ctx) => ctx.state.n,
    async ask(ctx, url) {
      ctx.stream('thinking')
      ctx.stream(await (await fetch(url, { signal: ctx.signal })).text())
      ctx.emit('answered')
      return ++ctx.state.n
    },
    order: (ctx, item) => ctx.send(Desk, ctx.id).mail(item),
    mail(ctx, item) { ${mail} },
  },
})
`
const legacy = `export const Old = defineActor({ name: 'old', state: () => 0, methods: { touch: (ctx) => ++ctx.state } })`
/** Each request waits until the test answers it. */
const outside = createServer()
const nextRequest = async () => (await once(outside, 'request'))[1] as ServerResponse
let server: Server
let url: string
let outsideUrl: string
let backend: Client

async function open(t: TestContext, options: ConnectOptions, credentials?: string): Promise<Actors> {
  const client = await connect(url, { timeout: 60_000, ...options })
  t.after(() => client.close())
  return actorsOf(client, { credentials })
}

const visitorToken = () => backend.tokens.issue(['~actor:desk:*', '+orbit.actor', '+orbit.watch'])

before(async () => {
  writeFileSync(modulePath, desk(`throw new TerminalError('no stamps for ' + item)`) + legacy)
  await once(outside.listen(0, '127.0.0.1'), 'listening')
  outsideUrl = `http://127.0.0.1:${(outside.address() as AddressInfo).port}`
  server = await startServer(['--data', join(folder, 'data'), '--http-port', '0', '--actors', modulePath])
  url = server.listeners.http.url
  backend = await connect(url, { timeout: 60_000 })
})

after(async () => {
  await backend?.close()
  await server?.stop()
  outside.close()
  rmSync(folder, { recursive: true, force: true })
})

for (const transport of ['websocket', 'http'] as const) {
  test(`a visitor logs in, connects, receives output and cancels (${transport})`, async (t) => {
    const token = await visitorToken()
    const stranger = await open(t, { transport, token })
    await assert.rejects(stranger.call('desk', transport, 'who'), { code: 'actors.unauthenticated', status: 403 })
    await assert.rejects(stranger.subscribe('desk', transport).ready, { code: 'actors.unauthenticated' })
    assert.deepEqual(await stranger.call('desk', transport, 'who', [], { credentials: 'zoë 100%' }), [
      'zoë 100%',
      false,
    ])

    const actors = await open(t, { transport, token }, 'ann')
    const [heard, received]: unknown[][] = [[], []]
    const connection = actors.connect('desk', transport, { onOutput: (data) => heard.push(data) })
    await connection.ready
    assert.deepEqual(await Object(connection.actor).who(), ['ann', true])
    assert.equal(await outcomeOf(actors.call('desk', transport, 'mail')), 'actors.internal')

    const request = nextRequest()
    const onOutput = (data: unknown) => received.push(data) === 1 && request.then((response) => response.end('42'))
    assert.equal(await actors.call('desk', transport, 'ask', [outsideUrl], { onOutput }), 1)
    assert.deepEqual(received, ['thinking', '42'])
    assert.deepEqual(
      (await take(connection, 2)).map(({ name }) => name),
      ['welcome', 'answered'],
    )
    assert.deepEqual(heard, received)

    const stop = new AbortController()
    const cancelled = actors.call('desk', transport, 'ask', [outsideUrl], { signal: stop.signal })
    const abandoned = once(await nextRequest(), 'close')
    stop.abort()
    await assert.rejects(cancelled, { name: 'AbortError' })
    await abandoned
    assert.equal(await actors.call('desk', transport, 'count'), 1)
  })
}

test('a streamed call whose token is revoked joins its running attempt with the next token', async (t) => {
  const tokens: string[] = []
  const token = async () => tokens[tokens.push(await visitorToken()) - 1]
  const actors = await open(t, { token }, 'ann')
  const received: string[] = []
  const onOutput = (data: unknown, { index }: { index: number }) => received.push(`${index} ${data}`)
  const answer = actors.call('desk', 'join', 'ask', [outsideUrl], { onOutput })
  const response = await nextRequest()
  await eventually(() => received.length === 1)
  await backend.tokens.revoke(tokens[0])
  await eventually(() => received.length === 2)
  response.end('42')
  assert.equal(await answer, 1)
  assert.deepEqual(received, ['0 thinking', '0 thinking', '1 42'])
})

test('a call that changes nothing stores a reply only for a key of the caller', async () => {
  const actors = actorsOf(backend)
  const revision = async () =>
    (await backend.api.call<{ shards: { revision: number }[] }>({ method: 'GET', path: '/v1/stats' })).shards[0]
      .revision
  // The ends of earlier connections are writes too.
  await eventually(async () => {
    const before = await revision()
    assert.deepEqual(await actors.call('desk', 'read', 'who'), ['database user default', false])
    await actors.call('desk', 'read', 'who', [], { signal: new AbortController().signal })
    assert.equal(await revision(), before)
    await actors.call('desk', 'read', 'who', [], { idempotencyKey: `key-${before}` })
    assert.equal(await revision(), before + 1)
    return true
  })
})

test('inspecting has its own right, which reading and writing do not include', async (t) => {
  const outcomes = []
  for (const rules of [[], ['+orbit.inspect']]) {
    const actors = await open(t, { token: await backend.tokens.issue(['~*', '+@read', '+@write', ...rules]) })
    const requests = [actors.inspect('old', 'none'), actors.query('old'), actors.delete('old', 'none')]
    outcomes.push(await Promise.all(requests.map((request) => outcomeOf(request.then(() => 'allowed')))))
  }
  assert.deepEqual(outcomes, [Array(3).fill('http.forbidden'), Array(3).fill('allowed')])
})

test('calling has its own right, which eval includes and which repairs nothing', async (t) => {
  const mayCall = async (...rules: string[]) => {
    const actors = await open(t, { token: await backend.tokens.issue(['~*', ...rules]) }, 'ann')
    return (await outcomeOf(actors.call('desk', 'rights', 'count'))) === 0
  }
  const rights = ['+orbit.actor', '+eval', '+@scripting', '+eval -orbit.actor', '+@all -eval', '+@read +@write']
  const outcomes = await Promise.all(rights.map((rules) => mayCall(...rules.split(' '))))
  assert.deepEqual(outcomes, [true, true, true, false, false, false])

  const token = await backend.tokens.issue(['~*', '+orbit.actor', '+orbit.watch'])
  const visitor = await open(t, { token }, 'ann')
  const letter = { type: 'desk', actor: 'a', id: '1' }
  const refused = [
    visitor.inspect('desk', 'a'),
    visitor.query('desk'),
    visitor.delete('desk', 'a'),
    visitor.deadLetters.list(),
    visitor.deadLetters.resend(letter),
    visitor.deadLetters.drop(letter),
    visitor.storedTypes(),
    visitor.purge('old'),
  ]
  assert.deepEqual(await Promise.all(refused.map(outcomeOf)), Array(refused.length).fill('http.forbidden'))
  const headers = { authorization: `Bearer ${token}` }
  assert.equal((await fetch(`${url}/v1/actor-module/reload`, { method: 'POST', headers })).status, 403)
})

test('no route makes the API fall back to a slower router', async () => {
  const { paths } = await backend.api.call<{ paths: Record<string, object> }>({
    method: 'GET',
    path: '/v1/openapi.json',
  })
  const router = new RegExpRouter<string>()
  for (const [path, methods] of Object.entries(paths)) {
    for (const method of Object.keys(methods)) router.add(method.toUpperCase(), path.replace(/\{(\w+)\}/g, ':$1'), path)
  }
  assert.equal(router.match('POST', '/v1/actors/a/b/c')[0][0][0], '/v1/actors/{type}/{id}/{method}')
})

test('the console calls a method, and resends and drops a dead letter', { skip: noChromium }, async (t) => {
  const browser = await launch()
  t.after(() => browser.close())
  const { page, problems } = await openPage(browser, `${url}/#/actors?type=desk`)
  async function call(method: string, args: string): Promise<void> {
    await page.getByLabel('Method').selectOption(method)
    await page.getByLabel('Arguments').fill(args)
    await page.getByRole('button', { name: 'Call', exact: true }).click()
  }
  await page.getByLabel('Actor id').fill('<i>front')
  await call('order', 'tea')
  await page.getByText('Arguments are JSON values').waitFor()
  assert.ok(!(await page.getByLabel('Method').getByRole('option').allTextContents()).includes('mail'))
  await call('order', '"<b>tea"')
  await page.getByText('no stamps for <b>tea').click()
  await page.getByLabel('Credentials').fill('zoë')
  await call('who', '')
  await eventually(async () => /zoë/.test(await page.getByLabel('Result').inputValue()))
  await assertAccessible(page)

  const letters = async () => (await actorsOf(backend).deadLetters.list()).letters
  const [first] = await letters()
  await page.getByRole('button', { name: 'Resend' }).click()
  await eventually(async () => (await letters()).some(({ id }) => id !== first.id))
  await page.reload()
  page.on('dialog', (dialog) => dialog.accept())
  await page.getByRole('button', { name: 'Drop' }).click()
  await eventually(async () => (await letters()).length === 0)
  assert.deepEqual(problems, [])
})

test('an operator finds dead letters, deploys a fix, resends them and purges a retired type', async () => {
  const actors = actorsOf(backend)
  const command = (...args: string[]) => ['actors', ...args, '--url', url]
  for (const id of ['a', 'b', 'c']) await actors.call('desk', id, 'order', [`tea\u001b for ${id}`])
  await actors.call('old', 'x', 'touch')
  await eventually(async () => (await actors.deadLetters.list()).letters.length === 3)
  assert.match(
    (await orbitOk(command('dead-letters', 'desk', 'a'))).stdout,
    /^desk +a +\d+ .*no stamps for tea\\x1b for a$/m,
  )
  const { letters } = await orbitJson<DeadLetterPage>(
    command('dead-letters', 'desk', 'c'),
    schemas.actorsDeadLetters.fields,
  )
  await orbitOk(command('drop', 'desk', 'c', letters[0].id))
  assert.match((await orbit(command('drop', 'desk', 'c', letters[0].id))).stderr, /an id listed by dead-letters/)
  assert.match((await orbit(command('purge', 'old'))).stderr, /still hosted/)

  writeFileSync(modulePath, 'export const = 1')
  assert.match((await orbit(command('reload'))).stderr, /cannot load actors from/)
  writeFileSync(modulePath, desk('ctx.state.n++'))
  assert.match((await orbitOk(command('reload'))).stdout, /^\S+: reloaded desk\n$/)
  assert.deepEqual(await orbitJson(command('resend', 'desk', '--all'), schemas.actorsSettle.fields), { letters: 2 })
  const counts = () => Promise.all(['a', 'b', 'c'].map((id) => actors.call('desk', id, 'count')))
  await eventually(async () => String(await counts()) === '1,1,0')

  assert.match(
    (await orbitOk(command('list'))).stdout,
    /^retired type old has 1 stored actor: orbit actors purge old$/m,
  )
  assert.deepEqual(await orbitJson(command('purge', 'old'), schemas.actorsPurge.fields), { actors: 1, messages: 0 })
  assert.deepEqual((await actors.list('old')).actors, [])
})
