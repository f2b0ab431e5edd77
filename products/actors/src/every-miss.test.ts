/**
 * Every request of the actor service has the same reply and effects whichever of its reads misses, as has the work that
 * it causes. A kind of request without a sample does not compile.
 */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { compareEveryMiss, smallSegments } from '@orbitkv/engine/suite'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { listDeadLetters } from './admin.ts'
import { defineActor, TerminalError } from './api/index.ts'
import { type ActorRequest, serviceName } from './protocol.ts'
import { keyspaces } from './storage/keys.ts'
import { Counter, World } from './world-suite.ts'

const actor = { type: 'desk', id: 'a' }
const counter = { type: 'counter', id: 'c' }
const idempotency = { key: 'k', retainMs: 60_000 }
const time = new SimulatedClock().now()
const page = { prefix: '', after: undefined, limit: 10 }
const connected = { connection: 'a connection of ann', holder: 'node' }

type Kind = ActorRequest['kind']
const samples: { readonly [Key in Kind]: Omit<ActorRequest & { kind: Key }, 'kind' | 'type' | 'id' | 'letter'> } = {
  call: { method: 'work', args: '[]', idempotency },
  delete: { idempotency },
  cancel: { idempotency },
  deliver: {
    sender: counter,
    messages: [1, 2].map((sequence) => ({ sequence, method: 'note', args: '["mail"]', time })),
  },
  acknowledge: { messages: [{ sender: counter, sequence: 1, time }], calls: ['k'] },
  pending: { receiver: counter, sequence: 1 },
  query: { ...page, view: 'last', args: '[]' },
  list: page,
  inspect: { time: undefined },
  events: { after: 'start', waits: false },
  authorize: { readers: [{ kind: 'subscribe', caller: undefined }] },
  output: { call: 'job', mark: 'start', waits: false },
  connect: { connection: 'a connection of bob', holder: 'node', after: 0 },
  renew: { connections: [connected.connection, 'an ended connection'] },
  release: connected,
  waits: {},
  letters: { after: undefined, limit: 10 },
  resend: {},
  drop: {},
  run: { run: 'job', action: { name: 'approval', value: '"yes"' }, idempotency },
  runs: { limit: 10, after: undefined, status: undefined, olderThan: undefined },
  census: {},
  purge: { cursor: undefined },
}

/** `ran` receives what the user's code does outside the store. */
function defineDesk(ran: string[]) {
  return defineActor({
    name: 'desk',
    state: () => ({ notes: [] as string[] }),
    authorize: ({ keys }) => keys.get('last') !== 'closed',
    onConnect: () => ran.push('connect'),
    onDisconnect: () => ran.push('disconnect'),
    views: { last: ({ keys }) => [ran.push('view'), keys.get('last')] },
    methods: {
      prepare(ctx) {
        ctx.keys.set('last', 'prepared')
        ctx.emit('prepared')
        ctx.remind('fail', { after: 1 })
        ctx.start('job', { method: 'job' })
      },
      note(ctx, text: string) {
        ran.push(text)
        ctx.state.notes.push(`${text} after ${ctx.keys.get('last')}`)
        ctx.keys.set('last', text)
        ctx.emit('noted', text)
      },
      work(ctx) {
        ran.push('work')
        ctx.send(Counter, 'c').add(1)
        ctx.remind('note', { after: 1, args: ['reminded'] })
        return ctx.call(Counter, 'c').add(10)
      },
      async job(ctx) {
        await ctx.step('ask', () => ran.push('ask'))
        const answer = await ctx.waitFor('approval')
        await ctx.step('answer', () => ran.push(`answer ${answer}`))
      },
      fail() {
        ran.push('fail')
        throw new TerminalError('refused')
      },
    },
  })
}

/** Leaves out the fields that are random. */
function comparable(reply: unknown): string {
  return JSON.stringify(reply, (name, part) => (name === 'mark' ? undefined : part))
}

async function setUp(t: TestContext, kind: Kind) {
  const ran: string[] = []
  const Desk = defineDesk(ran)
  const world = new World(t)
  const { actors, router, changeLeader, deploy } = await world.host([Desk, Counter], smallSegments)
  const send = async (request: object) => (await router.call(0, serviceName, { ...actor, ...request })).value
  await actors.get(Desk, 'a').prepare()
  await world.pass(100)
  const [letter] = (await listDeadLetters(router)).letters
  await send({ kind: 'connect', ...connected })
  // The new leader holds no actor in memory.
  changeLeader()
  if (kind === 'purge') deploy([Counter])
  if (kind === 'release') await send({ kind: 'connect', ...connected })
  let woken: unknown
  send({ kind: 'events', after: 1, waits: true, isAdmitted: true }).then(
    (reply) => (woken = (reply as { events: unknown[] }).events[0]),
    (error) => (woken = error.code),
  )
  await world.pass(0)

  async function act(): Promise<unknown> {
    const [reply] = await Promise.all([send({ kind, letter: letter.id, ...samples[kind] }), world.pass(200)])
    return comparable(reply)
  }

  async function observe(): Promise<unknown> {
    const counts = Object.entries(keyspaces).map(([name, keyspace]) => `${name} ${actors.store.owner.count(keyspace)}`)
    if (kind === 'purge') return counts
    const reads = [{ kind: 'inspect' }, { kind: 'inspect', ...counter }, { kind: 'events', ...samples.events }]
    return [counts, [...ran], woken, world.errors, (await Promise.all(reads.map(send))).map(comparable)]
  }

  return { stores: [actors.store], act, observe }
}

test('no request depends on which of its reads miss', async (t) => {
  let misses = 0
  for (const kind of Object.keys(samples) as Kind[]) {
    await t.test(kind, async (t) => {
      misses += await compareEveryMiss(() => setUp(t, kind))
    })
  }
  t.diagnostic(`${misses} misses`)
  assert.ok(misses > Object.keys(samples).length)
})
