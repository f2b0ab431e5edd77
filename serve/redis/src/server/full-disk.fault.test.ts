/** On a full disk, commands that need space get a specific error and all others work. Writes resume once space is free. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { contentsOf } from '../collections/contents-suite.ts'
import { RandomCommands } from './random-commands-suite.ts'
import { encode, startTestServer } from './server-suite.ts'

const fresh = Number(process.env.ORBIT_FUZZ_SEEDS ?? 1)
const valueBytes = 200_000
const smallerBytes = [20_000, 2000, 200]
const capacityBytes = 60_000_000
const reserveBytes = 4_000_000
const commandCount = 1500
/** These commands are excluded because they could free disk space. */
const emptying = new Set(['flushall', 'flushdb', 'swapdb'])

for (const seed of seedsFor('redis full disk', { kept: [400637482], fresh })) {
  test(`a full disk rejects only commands that need space, and writes resume automatically, ORBIT_SEED=${seed}`, async () => {
    const setup = await startTestServer({ seed, capacityBytes, reserveBytes, historyMs: 0 })
    const client = await setup.connect()
    const large = 'x'.repeat(valueBytes)
    let filled = 0
    while ((await client.call('SET', `large:${filled}`, large)) === '+OK\r\n') filled++
    assert.ok(filled > 50, `${filled} values`)
    assert.match(client.received, /^-MISCONF no space left/)
    // A disk that is too full for a large value still has room for small ones, so fill that space too.
    for (const rest of smallerBytes) {
      const small = 'x'.repeat(rest)
      for (let i = 0; (await client.call('SET', `${rest}:${i}`, small)) === '+OK\r\n'; ) i++
    }

    const random = new Random(seed)
    const commands = new RandomCommands(
      random,
      ({ isWrite, flags, name }) => isWrite && !flags.includes('blocking') && !emptying.has(name),
    )
    let refused = 0
    for (let count = 0; count < commandCount; count++) {
      const command = commands.next()
      const reply = await client.say(encode(command), 5)
      if (reply.startsWith('-MISCONF')) refused++
      else assert.notEqual(reply, '', JSON.stringify(command))
    }
    assert.ok(refused > 0, 'some commands were rejected')
    contentsOf(setup.store.owner)
    assert.equal(await client.call('STRLEN', 'large:0'), `:${valueBytes}\r\n`)

    for (let i = 0; i < filled / 2; i++) {
      await client.call('DEL', `large:${i}`)
      // A delete may wait for a compaction, each piece of which takes a turn of the event loop.
      for (let turn = 0; !client.received.endsWith('\n') && turn < 100; turn++) await setup.pass(1)
      assert.equal(client.received, ':1\r\n')
    }
    let reply = ''
    for (let waited = 0; reply !== '+OK\r\n' && waited < 60; waited++) {
      await setup.pass(1000)
      reply = await client.call('SET', 'large:0', large)
    }
    assert.equal(reply, '+OK\r\n', 'space is available again')
    const faults = setup.log.filter(({ level }) => level === 'error')
    assert.deepEqual(faults, [])
    await setup.close()
  })
}

test('while a full disk holds up a write, new clients connect and read, and other writes are told why they fail', async () => {
  const setup = await startTestServer({ seed: 1, capacityBytes, reserveBytes: 0, historyMs: 0 })
  const [writer, other] = [await setup.connect(), await setup.connect()]
  assert.equal(await writer.call('SET', 'old', 'v'), '+OK\r\n')
  setup.disk.copiesOnWrite = true
  setup.disk.capacityBytes = 0
  assert.equal(await writer.say(encode(['SET', 'held', 'v']), 5), '')
  assert.equal(await other.call('CLIENT', 'SETINFO', 'LIB-NAME', 'test'), '+OK\r\n')
  assert.equal(await other.call('GET', 'old'), '$1\r\nv\r\n')
  assert.match(await other.call('SET', 'refused', 'v'), /^-MISCONF no space left/)
  setup.disk.capacityBytes = capacityBytes
  await setup.pass(500)
  assert.equal(await other.call('GET', 'held'), '$1\r\nv\r\n')
  await setup.close()
})
