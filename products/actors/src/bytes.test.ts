/** Bytes in arguments, results, events, keys, messages, reminders and dead letters. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { defineActor, TerminalError, unpackBody } from './api/index.ts'
import { decodeValue, encodeValue } from './api/json.ts'
import { take, World } from './world-suite.ts'

const Box = defineActor({
  name: 'box',
  codec: 'json',
  types: {} as { events: { got: Uint8Array } },
  state: () => ({}),
  onDeadLetter: (ctx, letter) => ctx.emit('got', letter.args[0] as Uint8Array),
  methods: {
    async spread(ctx, data: Uint8Array): Promise<Uint8Array> {
      ctx.keys.set('data', { data })
      ctx.send(Box, ctx.id).announce(data)
      ctx.remind('fail', { after: 10, args: [data] })
      return ctx.call(Box, 'other').echo(data)
    },
    echo: (_, data: Uint8Array) => data,
    fresh: () => Uint8Array.of(1),
    announce: (ctx, data: Uint8Array) => ctx.emit('got', data),
    fail(_, _data: Uint8Array): void {
      throw new TerminalError('on purpose')
    },
  },
  views: { stored: ({ keys }, extra: Uint8Array) => [keys.get('data'), extra] },
})
const data = Uint8Array.of(0, 255, 10)

test('the text of a value with bytes is that of the format page, and look-alikes stay what they are', () => {
  assert.equal(encodeValue([{ a: data }], ''), '^{"value":[{"a":"AP8K"}],"bytes":[["value",0,"a"]]}')
  const large = Uint8Array.from({ length: 700_000 }, (_, index) => index * 7)
  const lookAlike = { value: 'AP8K', bytes: [['value']] }
  const odd = Object.assign(JSON.parse('{"__proto__": {}}'), { data })
  for (const value of [data, new Uint8Array(), large, lookAlike, [lookAlike, data], '^', odd]) {
    assert.deepEqual(decodeValue(encodeValue(value, '')), value)
  }
  assert.equal(JSON.parse(encodeValue(large, '').slice(1)).value, Buffer.from(large).toString('base64'))
  for (const path of [[], ['args', 1], ['args', 2], ['args', 0, 0], ['args', 'constructor', 'name']]) {
    assert.throws(() => unpackBody({ args: ['AP8K', '%'], bytes: [path] }), { code: 'actors.bad_argument' })
  }
})

test('bytes pass through every part of an actor, and survive a restart', async (t) => {
  const world = new World(t)
  assert.deepEqual(await (await world.open([Box])).get(Box, 'a').spread(Buffer.from(data)), data)
  assert.deepEqual((await world.actors.inspect(Box, 'a')).reminders[0].args, ['AP8K'])
  const actors = await world.downtime(100, [Box])
  const events = await take(actors.subscribe(Box, 'a', { from: 'start' }), 2)
  assert.deepEqual(
    events.map((event) => event.data),
    [data, data],
  )
  assert.deepEqual((await actors.query(Box, { view: 'stored', args: [data] })).actors[0].value, [{ data }, data])
})
