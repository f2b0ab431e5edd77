/**
 * Fuzzes the addon's HTTP/2 in memory. `node fuzz-suite.ts ADDON SEED COUNT` runs it on another build of the addon, as
 * tests/etcd/http2-fuzz.test.ts does under AddressSanitizer.
 */

import assert from 'node:assert/strict'
import { createRequire } from 'node:module'
import type { Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { ClientTable } from '@orbitkv/access'
import { KiB, MiB, Random } from '@orbitkv/base'
import { type Http2Binding, http2Event, http2Outcome } from '@orbitkv/native'
import { realClock } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import type { CallStream } from './call-stream.ts'
import {
  data,
  field,
  flags,
  frameSplitter,
  http2Frame,
  newestField,
  preface,
  request,
  types,
  windowSetting,
  word,
} from './frames-suite.ts'
import { NativeConnection } from './native-connection.ts'

/** What the runs reached, so that a fuzzer which no longer gets past the parser is noticed. */
export interface Reached {
  streams: number
  dataBytes: number
  events: number
}

const sizes = [0, 1, 9, 100, 5000, 16_384, 16_385, 70_000]

/** Returns a function that gives the client's next bytes. They are mostly valid, or connections would end at once. */
function clientOf(random: Random): () => Buffer {
  const damageOneIn = random.pick([8, 60, 1000])
  let last = -1
  let hasIndexed = false
  const some = (): number => Math.max(1, last - 2 * random.below(4))
  const open = (...fields: Buffer[]): Buffer => {
    last += 2
    return request(last, `/${last}`, ...fields)
  }
  const valid: (() => Buffer)[] = [
    open,
    open,
    () =>
      open(field(random.pick(['a', 'A', '', ':x', 'content-length']), random.pick(['1', '\0', 'v'.repeat(50_000)]))),
    () => {
      const first = hasIndexed ? [] : [field('big', 'v'.repeat(4000), true)]
      hasIndexed = true
      return open(...first, Buffer.alloc(random.pick([1, 20, 60, 200]), newestField))
    },
    () => (last < 0 ? open() : data(some(), Buffer.alloc(random.pick(sizes), 1), false)),
    () => Buffer.concat([open(), data(last, Buffer.alloc(1 + random.pick(sizes), 1))]),
    () => Buffer.concat([open(), http2Frame(types.data, flags.padded, last, Buffer.of(2, 1, 0, 0))]),
    () => Buffer.concat([open(), http2Frame(types.headers, flags.endHeaders | flags.endStream, last, field('t', 'v'))]),
    () => (last < 0 ? open() : http2Frame(types.reset, 0, some(), word(random.below(12)))),
    () => http2Frame(types.windowUpdate, 0, last < 0 || random.chance(2) ? 0 : some(), word(1 + random.below(MiB))),
    () => windowSetting(random.pick([0, 1, 65_535, 4 * MiB])),
    () => http2Frame(types.ping, 0, 0, random.bytes(8)),
    () => http2Frame(types.priority, 0, some(), Buffer.of(...word(0), random.below(256))),
  ]
  const damaged: (() => Uint8Array)[] = [
    () => http2Frame(random.below(18), random.below(64), random.pick([0, some()]), random.bytes(random.below(12))),
    () => http2Frame(types.goAway, 0, 0, Buffer.concat([word(0), word(random.below(2))])),
    () => random.bytes(random.below(30)),
    () => {
      const bytes = random.pick(valid)()
      if (bytes.length > 0) bytes[random.below(Math.min(bytes.length, 120))] ^= 1 << random.below(8)
      return bytes
    },
  ]
  let start = [preface, http2Frame(types.settings, 0, 0), http2Frame(types.settings, flags.ack, 0)]
  return () => {
    const frames = Array.from({ length: 1 + random.below(4) }, () =>
      random.pick(random.chance(damageOneIn) ? damaged : valid)(),
    )
    const bytes = Buffer.concat([...start, ...frames])
    start = []
    return bytes
  }
}

/** Cuts bytes into reads. Each is an allocation of its own, so that the sanitizer sees a read past its end. */
function* readsOf(random: Random, bytes: Buffer): Generator<Buffer> {
  for (let at = 0; at < bytes.length; ) {
    const read = Buffer.allocUnsafeSlow(Math.min(bytes.length - at, 1 + random.below(random.pick([10, 500, 200_000]))))
    at += bytes.copy(read, 0, at)
    yield read
  }
}

/**
 * A connection with a slow socket and handlers that act at random. Each stream sends a pattern of its own, which must arrive
 * in order. Afterwards every stream has closed once, and nothing is held.
 */
async function fuzzConnection(binding: Http2Binding, random: Random, reached: Reached): Promise<void> {
  const patternOf = (id: number, offset: number, length: number): Buffer => {
    const period = Buffer.from(Array.from({ length: 7 }, (_, index) => id + ((offset + index) % 7)))
    return Buffer.alloc(length, period)
  }
  const received = new Map<number, number>()
  const split = frameSplitter(({ type, stream, payload }) => {
    assert.ok(type <= types.continuation && payload.length <= 16 * KiB)
    if (type !== types.data) return
    const offset = received.get(stream) ?? 0
    assert.ok(payload.equals(patternOf(stream, offset, payload.length)), `the data of stream ${stream}`)
    received.set(stream, offset + payload.length)
    reached.dataBytes += payload.length
  })
  let blocked: (() => void) | undefined
  const socket = new Duplex({
    read() {},
    write(chunk: Buffer, _, done) {
      // A blocked write is read late, so that it would show if its buffer were reused.
      const take = (): void => {
        blocked = undefined
        split(chunk)
        done()
      }
      if (random.chance(4)) blocked = take
      else take()
    },
  })
  const clock = new SimulatedClock()
  const clients = new ClientTable({ clock, buffersBytesMax: random.pick([MiB, 100 * MiB]) })
  const client = clients.open('etcd', { host: '127.0.0.1', port: 1 }, () => socket.destroy())
  const written = new Map<CallStream, number>()
  function act(): void {
    if (written.size === 0) return
    const [stream, offset] = random.pick([...written])
    const action = random.below(12)
    if (action === 0) stream.reset(random.below(12))
    else if (action === 1) stream.pause()
    else if (action === 2) stream.resume()
    else if (action === 3) stream.end(random.chance(2) ? { 'grpc-status': '0' } : undefined)
    else if (!stream.hasResponded) stream.respond({ ':status': 200 }, random.chance(2))
    else if (stream.isOpen) {
      const length = random.pick([...sizes, 400_000])
      written.set(stream, offset + length)
      stream.write(patternOf((stream as CallStream & { id: number }).id, offset, length))
    }
  }
  const connection = new NativeConnection(binding, socket as Socket, client, clock, (stream) => {
    reached.streams++
    written.set(stream, 0)
    const onEvent = (): void => {
      assert.ok(written.has(stream), 'no event follows the close')
      if (random.chance(3)) act()
    }
    const onClose = (): void => {
      assert.ok(written.delete(stream))
      assert.equal(stream.unsentBytes, 0)
      if (random.chance(3)) act()
    }
    stream.listen({ onData: onEvent, onEnd: onEvent, onSent: onEvent, onDrain: onEvent, onClose })
  })
  const next = clientOf(random)
  for (let steps = random.below(40); steps > 0 && connection.isOpen; steps--) {
    for (const read of readsOf(random, next())) socket.push(read)
    for (let count = random.below(6); count > 0; count--) act()
    if (random.chance(80)) void connection.drain()
    await realClock.turn()
    if (random.chance(2)) blocked?.()
  }
  socket.destroy()
  blocked?.()
  await realClock.turn()
  assert.equal(written.size, 0)
  assert.deepEqual([clients.inputBytes, clients.bufferedBytes], [0, 0])
}

/** Calls the functions in any order, with the smallest buffers that they take. They may fail, but stay within those. */
function fuzzFunctions(binding: Http2Binding, random: Random, reached: Reached): void {
  const limits = [random.pick([1, 100]), random.pick([0, 100, MiB]), MiB, random.pick([2, 1000]), 1, 128, 256 * KiB]
  const session = binding.open(Int32Array.from(limits))
  const events = new Int32Array(new ArrayBuffer(random.pick([128, 132, 1024, 65_536])))
  const text = Buffer.allocUnsafeSlow(random.pick([209_718, 256 * KiB]))
  const output = Buffer.allocUnsafeSlow(random.pick([16_393, 16_394, 40_000, 256 * KiB]))
  const streams = [0, 1, 2, 2 ** 31 - 1]
  const some = (): number => (random.chance(8) ? random.pick(streams) : streams.at(-1 - random.below(3))!)
  function check(outcome: number, input: Buffer): void {
    if (outcome === http2Outcome.failed) return
    reached.events += events[0]!
    for (let index = 4; index <= 4 * events[0]!; index += 4) {
      const [kind, stream, start, end] = events.subarray(index, index + 4)
      const spanned = kind === http2Event.data ? input : kind === http2Event.gap ? output : text
      if (kind === http2Event.headers) streams.push(stream!)
      if (kind !== http2Event.closed && kind !== http2Event.goAway)
        assert.ok(0 <= start! && start! <= end! && end! <= spanned.length)
    }
  }
  const fields = ['a\0b\0', ':status\x00200\0', '', 'a', 'a\0', '\0\0', 'a\0b\0'.repeat(16), 'a\0b\0'.repeat(17)]
  const next = clientOf(random)
  const receive = (): void => {
    for (const read of readsOf(random, next())) {
      for (let at = 0, outcome: number = http2Outcome.more; outcome === http2Outcome.more; at = events[1]!) {
        outcome = binding.receive(session, read, at, read.length - at, text, events)
        check(outcome, read)
      }
    }
  }
  const send = (): void => check(binding.send(session, random.pick([0, 0, 1, output.length]), output, events), output)
  const calls: (() => unknown)[] = [
    receive,
    receive,
    send,
    send,
    () => binding.headers(session, some(), new TextEncoder().encode(random.pick(fields)), random.chance(4) ? 1 : 0),
    () => binding.headers(session, some(), Buffer.from(fields[1]!), 0),
    () => binding.offer(session, some(), random.pick([...sizes, 2 ** 31 - 1, -1]), random.chance(4) ? 1 : 0),
    () => binding.consume(session, some(), random.pick([...sizes, 0.5])),
    () => random.chance(3) && binding.reset(session, some(), random.below(20)),
    () => random.chance(20) && binding.goAway(session, random.below(3)),
    () => binding.receive(session, output, output.length, 1, text, events),
    () => binding.send(random.pick([-1, 2 ** 32 - 1, 1000]), 0, output, events),
  ]
  for (let steps = random.below(150); steps > 0; steps--) {
    try {
      random.pick(calls)()
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ERR_ORBITKV_ARGUMENT') throw error
    }
  }
  binding.close(session)
  assert.throws(() => binding.close(session), { code: 'ERR_ORBITKV_ARGUMENT' })
}

/** Runs `count` seeds from `firstSeed`. */
export async function fuzz(binding: Http2Binding, firstSeed: number, count: number): Promise<Reached> {
  const reached = { streams: 0, dataBytes: 0, events: 0 }
  const sessions = binding.sessionCount()
  for (let seed = firstSeed; seed < firstSeed + count; seed++) {
    try {
      await fuzzConnection(binding, new Random(seed), reached)
      fuzzFunctions(binding, new Random(seed), reached)
      assert.ok(binding.sessionCount() <= sessions)
    } catch (error) {
      throw new Error(`seed ${seed} failed`, { cause: error })
    }
  }
  return reached
}

if (process.argv[1] === import.meta.filename) {
  const [addon = '', seed, count] = process.argv.slice(2)
  const binding: Http2Binding = createRequire(import.meta.url)(addon).loadHttp2()
  // A group of tests cannot load a module that awaits.
  void fuzz(binding, Number(seed), Number(count)).then((reached) => process.stdout.write(JSON.stringify(reached)))
}
