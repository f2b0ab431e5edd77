/** What `authenticate` learns when a stream is checked again, and what a page does after a refusal. Time is simulated. */

import assert from 'node:assert/strict'
import type { IncomingMessage } from 'node:http'
import { type TestContext, test } from 'node:test'
import { mountActors } from '@orbitkv/http/actors'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { type ActorContext, type AuthenticationRequest, defineActor } from 'orbitkv/actors'
import { testActors } from 'orbitkv/actors/testing'
import { actorsOf } from 'orbitkv/client'
import { eventually } from '../support/wait.ts'
import { clientOf, listen } from './application.ts'

/** Each request and handshake gets the present cookie of `browser`. */
async function application(
  t: TestContext,
  authenticate: (request: AuthenticationRequest) => unknown,
  settings: object,
) {
  const methods = {
    deliver: (ctx: ActorContext<object>) => ctx.emit('mail'),
    online: (ctx: ActorContext<object>) => ctx.connections().map(({ caller }) => caller),
  }
  const Inbox = defineActor({
    name: 'inbox',
    state: () => ({}),
    authenticate: (request) => (request.credentials === 'server' ? 'server' : authenticate(request)),
    methods,
    ...settings,
  })
  const types = [Inbox, defineActor({ name: 'feed', state: () => ({}), methods })]
  const actors = await testActors({ actors: types })
  const clock = new SimulatedClock()
  const handler = mountActors(actors as never, { types }, { clock, onError: assert.ifError })
  const browser = { cookie: 'login=1', handshakes: 0, sockets: 0 }
  const addCookie = (request: IncomingMessage) => (request.headers.cookie = browser.cookie)
  const { server, url } = await listen(t, (request, response) => {
    if (request.url === '/v1/connect') browser.handshakes++
    else addCookie(request)
    return handler.node(request, response)
  })
  server.on('upgrade', (request, socket, head) => {
    addCookie(request)
    browser.sockets++
    socket.once('close', () => browser.sockets--)
    handler.upgrade.call(server, request, socket, head)
  })
  t.after(() => {
    handler.close()
    return actors.close()
  })
  const ask = (method: string, type = 'inbox') => actors.call(type, 'a', method, [], { credentials: 'server' })
  const deliverLater = () => actors.advance(15_000).then(() => ask('deliver'))
  return { actors, url, clock, browser, ask, deliverLater }
}

test('a hook that is told of repetitions creates one guest and spends one ticket', async (t) => {
  const calls: unknown[] = []
  let guests = 0
  const authenticate = ({ repetition }: AuthenticationRequest) => {
    calls.push(repetition?.caller)
    return repetition?.caller ?? { guest: ++guests }
  }
  const { actors, ask, deliverLater } = await application(t, authenticate, { callerId: 'guest' })
  const connection = actors.connect('inbox', 'a')
  await connection.ready
  for (const _ of [1, 2]) await Promise.all([connection.next(), deliverLater()])
  assert.deepEqual(await ask('online'), [{ guest: 1 }])
  assert.deepEqual([guests, calls[0], calls.at(-1)], [1, undefined, { guest: 1 }])
  assert.equal(calls.length, 3)
})

test('an HTTP stream that a mount has ended comes back as a repetition, and a new stream does not', async (t) => {
  const calls: unknown[] = []
  const authenticate = ({ repetition }: AuthenticationRequest) => calls.push(repetition?.caller) && 'ann'
  const { actors, url, clock, deliverLater } = await application(t, authenticate, {})
  const remote = actorsOf(clientOf(t, url, { transport: 'http', attemptTimeout: 120_000 }))
  const stream = remote.subscribe('inbox', 'a')
  await stream.ready
  await Promise.all([stream.next(), deliverLater()])
  await actors.advance(6000)
  const { length } = calls
  await clock.advanceAwaiting(60_000)
  await eventually(() => calls.length > length)
  await remote.subscribe('inbox', 'a').ready
  assert.deepEqual([calls[0], new Set(calls.slice(1, -1)), calls.at(-1)], [undefined, new Set(['ann']), undefined])
})

for (const transport of ['websocket', 'http'] as const) {
  test(`a stranger with the same headers does not become the caller of a stream that has just ended: ${transport}`, async (t) => {
    let guests = 0
    const authenticate = ({ repetition }: AuthenticationRequest) => repetition?.caller ?? ++guests
    const authorize = ({ caller }: { caller: unknown }) => caller === 1
    const { actors, url } = await application(t, authenticate, { authorize, errors: 'all' })
    const [member, stranger] = [1, 2].map(() => actorsOf(clientOf(t, url, { transport })))
    const stream = member.subscribe('inbox', 'a')
    await stream.ready
    await actors.advance(6000)
    stream.close()
    // The server has seen the stream end by the time it has answered this.
    await member.call('feed', 'a', 'online')
    await assert.rejects(stranger.subscribe('inbox', 'a', { from: stream.resumeFrom }).ready, {
      code: 'actors.forbidden',
    })
  })
}

test('a type ends a stream with credentials after a logout, and a connection whose object has changed', async (t) => {
  let user: string | undefined = 'ann'
  const authenticate = ({ credentials }: AuthenticationRequest) => ({ user: (credentials && user) ?? assert.fail() })
  const { actors, deliverLater } = await application(t, authenticate, {})
  for (const [kind, next, code] of [
    ['connect', 'bob', 'actors.not_connected'],
    ['subscribe', undefined, 'actors.unauthenticated'],
  ] as const) {
    const stream = actors[kind]('inbox', 'a', { credentials: kind })
    await stream.ready
    user = next
    await Promise.all([assert.rejects(stream.next(), { code }), deliverLater()])
  }
})

test('a stream that resumes on an old WebSocket tries once with the present cookies', async (t) => {
  let valid = '1'
  const authenticate = ({ cookies }: AuthenticationRequest) => cookies?.login === valid || assert.fail('expired')
  const { actors, url, clock, browser } = await application(t, authenticate, {})
  const remote = actorsOf(clientOf(t, url))
  const first = remote.subscribe('inbox', 'a')
  await first.ready
  first.close()
  async function resume(login: string): Promise<void> {
    valid = login
    await Promise.all([actors.advance(6000), clock.advanceAwaiting(6000)])
    return remote.subscribe('inbox', 'a', { from: first.resumeFrom! }).ready
  }
  browser.cookie = 'login=2'
  await resume('2')
  await assert.rejects(resume('none'), { code: 'actors.unauthenticated', status: 403 })
  assert.equal(browser.handshakes, 3)
})

const refusals = {
  authenticate: {},
  onConnect: { onConnect: (ctx: { caller: string }) => assert.notEqual(ctx.caller, 'guest') },
  authorize: { authorize: (ctx: { caller: string }) => ctx.caller !== 'guest' },
}
const codes = {
  authenticate: 'actors.unauthenticated',
  onConnect: 'actors.method_failed',
  authorize: 'actors.forbidden',
}

for (const transport of ['websocket', 'http'] as const) {
  for (const hook of ['authenticate', 'onConnect', 'authorize'] as const) {
    test(`after a refusal by ${hook}, a page tries once with its present cookies: ${transport}`, async (t) => {
      let valid = '1'
      const authenticate = ({ cookies }: AuthenticationRequest) =>
        cookies?.login === valid ? 'ann' : hook === 'authenticate' ? assert.fail('expired') : 'guest'
      const { url, clock, browser, ask, deliverLater } = await application(t, authenticate, refusals[hook])
      const remote = actorsOf(clientOf(t, url, { transport, reconnect: 'always' }))
      const statuses: string[] = []
      const stream = remote.subscribe('inbox', 'a')
      const bystander = remote.subscribe('feed', 'a', { onStatus: (status) => statuses.push(status) })
      await Promise.all([stream.ready, bystander.ready])
      valid = '2'
      browser.cookie = 'login=2'
      assert.equal((await Promise.all([stream.next(), deliverLater()]))[0].value?.name, 'mail')
      await Promise.all([bystander.next(), ask('deliver', 'feed')])
      assert.deepEqual(statuses, ['connected'])
      bystander.close()
      await eventually(() => browser.sockets <= 1 || clock.advanceAwaiting(1000).then(() => false))
      valid = 'none'
      await Promise.all([assert.rejects(stream.next(), { code: codes[hook] }), deliverLater()])
    })
  }
}
