/** Stream storage: the records that each command touches, garbage collection after deletion, and DUMP payloads. */

import assert from 'node:assert/strict'
import { afterEach, beforeEach, describe, test } from 'node:test'
import { crc32c } from '@orbitkv/bytes'
import { assertFitsBatch } from '../commands/types/stream-writes.ts'
import { encode, startTestServer, type TestClient, type TestServer } from '../server/server-suite.ts'
import { elementKeyspace, markerKeyspace } from './keyspaces.ts'

const badPayload = '-ERR DUMP payload version or checksum are wrong\r\n'

describe('streams', () => {
  let setup: TestServer
  let client: TestClient

  beforeEach(async () => {
    setup = await startTestServer()
    client = await setup.connect()
  })

  afterEach(async () => {
    assert.deepEqual((await setup.store.verify()).faults, [])
    await setup.close()
  })

  const elements = (): number => setup.store.owner.count(elementKeyspace)
  const add = (count: number, from = 1): Promise<string> =>
    client.say(Array.from({ length: count }, (_, i) => encode(['XADD', 's', `${from + i}-0`, 'f', i])).join(''), 1000)

  test('ids follow the clock and never decrease', async () => {
    const now = setup.store.owner.now()
    const [, id = ''] = (await client.call('XADD', 's', '*', 'a', 'b')).split('\r\n')
    const [ms = '', sequence] = id.split('-')
    assert.equal(sequence, '0')
    assert.ok(Number(ms) >= now && Number(ms) <= setup.store.owner.now())
    const ahead = Number(ms) + 1_000_000
    await client.call('XADD', 's', `${ahead}-7`, 'a', 'b')
    assert.equal(await client.call('XADD', 's', '*', 'a', 'b'), `$${`${ahead}-8`.length}\r\n${ahead}-8\r\n`)
  })

  test('reading, delivering, acknowledging or trimming one entry of a long stream touches only that entry', async () => {
    await add(3000)
    assert.equal(await client.call('XRANGE', 's', '2000', '2000'), `*1\r\n${entry('2000-0', '1999')}`)
    await client.call('XGROUP', 'CREATE', 's', 'g', '1499')
    assert.equal(elements(), 3001)
    await client.call('XREADGROUP', 'GROUP', 'g', 'ann', 'COUNT', 1, 'STREAMS', 's', '>')
    assert.equal(elements(), 3004, 'a consumer, and one pending entry in two indexes')
    await client.call('XACK', 's', 'g', '1500')
    assert.equal(elements(), 3002)
    const changes = changesMade()
    await client.call('XADD', 's', 'MAXLEN', 3000, '9000', 'f', 'v')
    assert.equal(changes.length, 3, 'the new entry, the oldest one, the header')
    assert.equal(await client.call('XRANGE', 's', '-', '2'), `*1\r\n${entry('2-0', '1')}`)
  })

  /** Records the kinds of the changes written from now on. The change objects are reused, so they cannot be kept. */
  function changesMade(): string[] {
    const { owner } = setup.store
    const made: string[] = []
    const write = owner.write.bind(owner)
    owner.write = (changes) => {
      made.push(...changes.map(({ kind }) => kind))
      write(changes)
    }
    return made
  }

  test('a deleted long stream is collected incrementally, with all its groups', async () => {
    await add(2500)
    await client.call('XGROUP', 'CREATE', 's', 'g', '0')
    await client.call('XREADGROUP', 'GROUP', 'g', 'ann', 'STREAMS', 's', '>')
    assert.equal(elements(), 2500 + 1 + 1 + 2 * 2500)
    const changes = changesMade()
    assert.equal(await client.say(encode(['DEL', 's']) + encode(['XLEN', 's'])), ':1\r\n:0\r\n')
    assert.deepEqual(
      changes.slice(0, 3),
      ['put', 'delete', 'delete-range'],
      'the GC marker and the key, then garbage collection',
    )
    await setup.pass(3000)
    assert.equal(elements(), 0)
    assert.equal(setup.store.owner.count(markerKeyspace), 0)
  })

  test('deleting a group or a consumer removes its records', async () => {
    await add(300)
    await client.call('XGROUP', 'CREATE', 's', 'g', '0')
    await client.call('XGROUP', 'CREATE', 's', 'h', '0')
    await client.call('XREADGROUP', 'GROUP', 'g', 'ann', 'COUNT', 200, 'STREAMS', 's', '>')
    await client.call('XREADGROUP', 'GROUP', 'g', 'bob', 'STREAMS', 's', '>')
    await client.call('XREADGROUP', 'GROUP', 'h', 'ann', 'COUNT', 7, 'STREAMS', 's', '>')
    assert.equal(await client.call('XGROUP', 'DELCONSUMER', 's', 'g', 'ann'), ':200\r\n')
    assert.equal(elements(), 300 + 2 + 2 + 2 * 107)
    assert.equal(await client.call('XGROUP', 'DESTROY', 's', 'g'), ':1\r\n')
    assert.equal(elements(), 300 + 1 + 1 + 2 * 7)
  })

  /** The number of pending entries of a group or consumer. */
  const pendingOf = async (...consumer: string[]): Promise<number> => {
    const asked = consumer.length === 0 ? [] : ['-', '+', 100_000, ...consumer]
    const reply = await client.call('XPENDING', 's', 'g', ...asked)
    return Number(/^\*\d+\r\n:(\d+)/.exec(reply)?.[1] ?? /^\*(\d+)/.exec(reply)?.[1])
  }

  /** Adds 2,000 entries. Ten are pending for bob, none for carl, and the rest for ann. */
  const fillGroup = async (): Promise<void> => {
    await add(2000)
    await client.call('XGROUP', 'CREATE', 's', 'g', '0')
    await client.call('XREADGROUP', 'GROUP', 'g', 'bob', 'COUNT', 10, 'STREAMS', 's', '>')
    await client.call('XREADGROUP', 'GROUP', 'g', 'ann', 'STREAMS', 's', '>')
    await client.call('XGROUP', 'CREATECONSUMER', 's', 'g', 'carl')
  }

  test('a large group is deleted immediately, and a new group of that name never sees its uncollected records', async () => {
    await fillGroup()
    const changes = changesMade()
    const commands = [
      ['XGROUP', 'DESTROY', 's', 'g'],
      ['XGROUP', 'CREATE', 's', 'g', '0'],
      ['XREADGROUP', 'GROUP', 'g', 'ann', 'COUNT', 3, 'STREAMS', 's', '>'],
      ['COPY', 's', 't'],
      ['RENAME', 's', 'u'],
      ['RENAME', 'u', 's'],
    ]
    // Send all commands in one event-loop turn, so that the second group exists before any of the first group's records
    // is collected.
    const replies = await client.say(commands.map(encode).join(''))
    assert.match(replies, /^:1\r\n\+OK\r\n\*1\r\n[\s\S]*:1\r\n\+OK\r\n\+OK\r\n$/)
    assert.deepEqual(changes.slice(0, 3), ['delete', 'put', 'put'], 'the group, its GC marker and the header')
    assert.equal(await pendingOf(), 3)
    const dump = await client.call('DUMP', 's')
    assert.equal(await client.call('DUMP', 't'), dump)
    await setup.pass(5000)
    assert.equal(elements(), 2 * (2000 + 1 + 1 + 2 * 3))
    assert.equal(setup.store.owner.count(markerKeyspace), 0)
    assert.equal(await client.call('DUMP', 's'), dump)
    assert.equal(await client.call('XACK', 's', 'g', '1', '2', '3', '4'), ':3\r\n')
  })

  test('deleting the consumer with most pending entries costs only as much as the others have', async () => {
    await fillGroup()
    const changes = changesMade()
    assert.equal(await client.call('XGROUP', 'DELCONSUMER', 's', 'g', 'ann'), ':1990\r\n')
    assert.ok(changes.length < 40, `${changes.length} changes`)
    assert.deepEqual([await pendingOf(), await pendingOf('bob'), await pendingOf('ann')], [10, 10, 0])
    assert.match(await client.call('XINFO', 'CONSUMERS', 's', 'g'), /^\*2\r\n[\s\S]*bob[\s\S]*carl/)
    await client.call('XADD', 's', '9000', 'f', 'v')
    await client.call('XREADGROUP', 'GROUP', 'g', 'ann', 'STREAMS', 's', '>')
    assert.equal(await pendingOf('ann'), 1)
    await setup.pass(5000)
    assert.equal(elements(), 2001 + 1 + 3 + 2 * 11)
    assert.equal(setup.store.owner.count(markerKeyspace), 0)
  })

  test('a client blocked on a group is notified when the stream expires, and other clients stay blocked', async () => {
    const [ofGroup, alone, others] = [await setup.connect(), await setup.connect(), await setup.connect()]
    await client.call('XGROUP', 'CREATE', 's', 'g', '$', 'MKSTREAM')
    await client.call('XGROUP', 'CREATE', 't', 'g', '$', 'MKSTREAM')
    await client.call('PEXPIRE', 's', 5000)
    await ofGroup.call('XREADGROUP', 'GROUP', 'g', 'ann', 'BLOCK', 0, 'STREAMS', 't', 's', '>', '>')
    await alone.call('XREAD', 'BLOCK', 0, 'STREAMS', 's', '$')
    await others.call('XREADGROUP', 'GROUP', 'g', 'bob', 'BLOCK', 0, 'STREAMS', 't', '>')
    await setup.pass(10_000)
    assert.equal(ofGroup.received, '-UNBLOCKED the stream key no longer exists\r\n')
    assert.equal(alone.received + others.received, '')
    assert.equal(await ofGroup.call('EXISTS', 's'), ':0\r\n')
    await client.call('XADD', 's', 1, 'f', 'v')
    assert.match(alone.received, /^\*1\r\n\*2\r\n\$1\r\ns\r\n/)
  })

  test("MEMORY USAGE includes a group's pending entries", async () => {
    const usage = async (): Promise<number> =>
      Number((await client.call('MEMORY', 'USAGE', 's', 'SAMPLES', 0)).slice(1))
    await add(100)
    const before = await usage()
    await client.call('XGROUP', 'CREATE', 's', 'g', '0')
    const withGroup = await usage()
    await client.call('XREADGROUP', 'GROUP', 'g', 'ann', 'STREAMS', 's', '>')
    const withPending = await usage()
    assert.ok(before < withGroup && withPending > before * 2, `${before} ${withGroup} ${withPending}`)
    await client.call('XGROUP', 'DESTROY', 's', 'g')
    assert.equal(await usage(), before)
  })

  test('pending entries move to another consumer in bounded steps', async () => {
    const count = 10_100
    await add(count)
    await client.say(
      encode(['XGROUP', 'CREATE', 's', 'g', '0']) + encode(['XREADGROUP', 'GROUP', 'g', 'ann', 'STREAMS', 's', '>']),
      1000,
    )
    const first = await client.say(encode(['XAUTOCLAIM', 's', 'g', 'bob', 0, '-', 'COUNT', 1_000_000, 'JUSTID']), 1000)
    assert.match(first, /^\*3\r\n\$7\r\n10001-0\r\n\*10000\r\n/)
    const second = await client.call('XAUTOCLAIM', 's', 'g', 'bob', 0, '10001', 'COUNT', 1_000_000, 'JUSTID')
    assert.match(second, /^\*3\r\n\$3\r\n0-0\r\n\*100\r\n/)
    assert.equal(await client.call('XGROUP', 'DELCONSUMER', 's', 'g', 'bob'), `:${count}\r\n`)
    assert.equal(elements(), count + 2, 'the entries, the group and the remaining consumer')
  })

  test('a large trim hides the entries immediately and collects them later', async () => {
    await add(2500)
    await client.call('XGROUP', 'CREATE', 's', 'g', '0')
    const commands = [
      ['XTRIM', 's', 'MAXLEN', 1000],
      ['XLEN', 's'],
      ['XRANGE', 's', '-', '+', 'COUNT', 1],
      ['XRANGE', 's', '1500', '1500'],
      ['XDEL', 's', '1500'],
      ['COPY', 's', 't'],
      ['XRANGE', 't', '-', '+', 'COUNT', 1],
      ['RENAME', 's', 'u'],
      ['XLEN', 'u'],
    ]
    client.received = ''
    client.send(commands.map(encode).join(''))
    await setup.pass(0.5)
    assert.ok(elements() > 3000, 'trimming does not visit each entry')
    await setup.pass(100)
    const first = '*1\r\n*2\r\n$6\r\n1501-0\r\n*2\r\n$1\r\nf\r\n$4\r\n1500\r\n'
    assert.equal(client.received, `:1500\r\n:1000\r\n${first}*0\r\n:0\r\n:1\r\n${first}+OK\r\n:1000\r\n`)
    await setup.pass(3000)
    assert.equal(elements(), 2 * (1000 + 1), 'entries and a group, twice')
    assert.equal(setup.store.owner.count(markerKeyspace), 0)
    assert.equal(await client.call('XLEN', 'u'), ':1000\r\n')
  })

  test('restarted ids do not collide with trimmed entries', async () => {
    await add(1000)
    const commands = [
      ['XTRIM', 's', 'MAXLEN', 0],
      ['XSETID', 's', '5'],
      ['XADD', 's', '6', 'f', 'new'],
      ['XRANGE', 's', '-', '+'],
    ]
    const replies = await client.say(commands.map(encode).join(''))
    assert.equal(replies, ':1000\r\n+OK\r\n$3\r\n6-0\r\n*1\r\n*2\r\n$3\r\n6-0\r\n*2\r\n$1\r\nf\r\n$3\r\nnew\r\n')
    await setup.pass(3000)
    assert.equal(elements(), 1)
  })

  test('a command too large for a batch is rejected before it does any work', () => {
    assertFitsBatch(1_000_000)
    assert.throws(() => assertFitsBatch(1_000_001), /would write 1000001 records; the limit is 1000000$/)
  })

  test('group and consumer names with a common prefix stay distinct', async () => {
    await add(3)
    for (const group of ['g', 'gg', '']) {
      await client.call('XGROUP', 'CREATE', 's', group, '0')
      for (const consumer of ['', 'a', 'aa']) {
        await client.call('XREADGROUP', 'GROUP', group, consumer, 'COUNT', 1, 'STREAMS', 's', '>')
      }
    }
    assert.equal(await client.call('XGROUP', 'DELCONSUMER', 's', 'g', 'a'), ':1\r\n')
    assert.equal(await client.call('XGROUP', 'DESTROY', 's', ''), ':1\r\n')
    assert.match(await client.call('XPENDING', 's', 'g'), /^\*4\r\n:2\r\n/)
    assert.match(await client.call('XPENDING', 's', 'gg'), /^\*4\r\n:3\r\n/)
  })

  // ---- DUMP and RESTORE

  async function dumped(): Promise<string> {
    await add(5)
    await client.call('XGROUP', 'CREATE', 's', 'g', '0')
    await client.call('XREADGROUP', 'GROUP', 'g', 'ann', 'COUNT', 3, 'STREAMS', 's', '>')
    await client.call('XDEL', 's', '2')
    const reply = await client.call('DUMP', 's')
    return reply.slice(reply.indexOf('\r\n') + 2, -2)
  }

  test("DUMP and RESTORE preserve a stream's groups and pending entries", async () => {
    const payload = await dumped()
    assert.equal(await client.call('RESTORE', 't', 0, payload), '+OK\r\n')
    const full = (key: string): Promise<string> => client.call('XINFO', 'STREAM', key, 'FULL', 'COUNT', 0)
    assert.equal(await full('t'), await full('s'))
    const again = await client.call('DUMP', 't')
    assert.equal(again.slice(again.indexOf('\r\n') + 2, -2), payload)
  })

  test('DUMP and RESTORE preserve a stream whose last id is below a deleted id', async () => {
    await add(3)
    await client.call('XDEL', 's', 1, 2, 3)
    assert.equal(await client.call('XSETID', 's', 1), '+OK\r\n')
    await client.call('XADD', 's', 2, 'f', 'v')
    const reply = await client.call('DUMP', 's')
    assert.equal(await client.call('RESTORE', 't', 0, reply.slice(reply.indexOf('\r\n') + 2, -2)), '+OK\r\n')
    assert.equal(await client.call('XINFO', 'STREAM', 't'), await client.call('XINFO', 'STREAM', 's'))
  })

  test('an invalid payload creates no key', async () => {
    const payload = await dumped()
    const before = elements()
    const parts = partsOf(payload)
    const changed: string[][] = [
      parts.slice(0, -1),
      parts.slice(1),
      [],
      // A header state that is older than the entries.
      ['\0'.repeat(56), ...parts.slice(1)],
      // Entries out of order, and duplicated.
      [parts[0], ...parts.slice(3, 5), ...parts.slice(1, 3), ...parts.slice(5)],
      [...parts.slice(0, 3), ...parts.slice(1)],
      // An entry with a field but no value, and one with a string length beyond its end.
      parts.with(2, '\x01\0\0\0\x01f'),
      parts.with(2, '\x02\0\0\0\x01f\x09v'),
      // A pending entry without its consumer, a truncated group, and an index that streams do not have.
      parts.filter((_, index) => index === 0 || !isOrder(parts, index, 3)),
      parts.map((part, index) => (index % 2 === 0 && isOrder(parts, index, 2) ? part.slice(1) : part)),
      [...parts, '\x07x', ''],
      // Implausibly late timestamps for a consumer and for a delivery.
      parts.map((part, index) => (index % 2 === 0 && index > 0 && isOrder(parts, index, 3) ? '\xff'.repeat(8) : part)),
      parts.map((part, index) =>
        index % 2 === 0 && index > 0 && isOrder(parts, index, 4) ? `\xff${part.slice(1)}` : part,
      ),
      [...parts, '', ''],
    ]
    for (const [index, each] of changed.entries()) {
      assert.equal(await client.call('RESTORE', 't', 0, payloadOf(each)), badPayload, `change ${index}`)
    }
    assert.equal(await client.call('EXISTS', 't'), ':0\r\n')
    assert.equal(elements(), before)
    assert.equal(await client.call('RESTORE', 't', 0, payloadOf(parts)), '+OK\r\n')
  })
})

function entry(id: string, value: string): string {
  return `*2\r\n$${id.length}\r\n${id}\r\n*2\r\n$1\r\nf\r\n$${value.length}\r\n${value}\r\n`
}

/** Whether a payload part is the key or value of an element in this index. */
function isOrder(parts: readonly string[], index: number, order: number): boolean {
  const name = parts[index % 2 === 1 ? index : index - 1]
  return name?.charCodeAt(0) === order
}

function partsOf(payload: string): string[] {
  const bytes = Buffer.from(payload, 'latin1')
  const parts: string[] = []
  for (let offset = 6; offset < bytes.length - 4; ) {
    const end = offset + 4 + bytes.readUInt32LE(offset)
    parts.push(bytes.toString('latin1', offset + 4, end))
    offset = end
  }
  return parts
}

/** Encodes parts as a stream payload with a valid checksum. */
function payloadOf(parts: readonly string[]): string {
  const head = Buffer.alloc(6)
  head[0] = 1
  head[1] = 5
  head.writeUInt32LE(parts.length, 2)
  const chunks = parts.flatMap((part) => {
    const length = Buffer.alloc(4)
    length.writeUInt32LE(part.length)
    return [length, Buffer.from(part, 'latin1')]
  })
  const body = Buffer.concat([head, ...chunks])
  const sum = Buffer.alloc(4)
  sum.writeUInt32LE(crc32c(0, body, 0, body.length))
  return Buffer.concat([body, sum]).toString('latin1')
}
