/**
 * Runs the scenarios of ../scenarios on four shards with real stores. Each line is a command, and the lines that start with
 * `>` after it are everything that must then happen, in order.
 *
 *   start A on 1: 0=x 1=y 2?z   Shard 1 coordinates A, which writes x on shard 0 and y on shard 1, and checks z on shard 2.
 *   explore A on 1: 0=x 1=y     As `start`, but A first reserves its parts.
 *   lock 2 x, unlock 2 x        Something else takes or releases the key x on shard 2. All keys of a shard share one slot.
 *   delay KIND, deliver         Keeps the messages of a kind back, and sends those that were kept.
 *   repeat KIND                 Sends the last message of a kind again.
 *   lose KIND                   The next message of a kind runs, and its connection breaks before the reply.
 *   restart 2                   Shard 2 gets a new leader.
 *   wait 600                    Lets milliseconds pass.
 *   parts                       Lists the parts in the shards' logs.
 *
 * The scenarios of snapshots/scenarios have further commands. They list each round of a snapshot once, by its kind.
 *
 *   snapshot S, past S          Takes a snapshot of the present, or of the last `moment`, and lists the writes in it.
 *   put 1 P, get 1              Writes P on shard 1 alone, or reads that shard.
 *   noise                       From now on, shard 3 writes something before each `look`, so the shards are never quiet.
 *   delay KIND 3                Keeps back only the messages to shard 3.
 *   deliver 1                   Sends only the first message that was kept.
 */

import assert from 'node:assert/strict'
import { type Change, copyKey, putChange } from '@orbitkv/engine'
import { openLogEngine } from '@orbitkv/engine-log'
import { type Call, type Reply, Router, routingErrors, SlotMap } from '@orbitkv/routing'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { type Shard, ShardHost, type Unlock } from '@orbitkv/shard'
import { EngineStore, storeConfig } from '@orbitkv/store'
import { coordinate, type Part, readPrepared, transactionService, wholeStateBefore, wholeStateNow } from './index.ts'

const slots = SlotMap.even(4)
const config = { segmentBytes: 65_536, zeroAheadBytes: 8192, reserveBytes: 0 }
const stepMs = 5
/** A trace is read in time slices. */
const traceMs = 50
const roundKinds = ['look', 'pause', 'close', 'open', 'trace']

export class Scenario {
  readonly #clock = new SimulatedClock()
  readonly #router = new Router({ slots, locate: () => ({ call: (call) => this.#send(call) }) }, this.#clock)
  readonly #host = new ShardHost({ clock: this.#clock, router: this.#router, onError: assert.ifError })
  readonly #stores: EngineStore[] = []
  readonly #names = new Map<string, string>()
  readonly #unlocks = new Map<string, Unlock>()
  readonly #last = new Map<string, Call>()
  readonly #delayed: (() => void)[] = []
  #delayedKind: string | undefined
  #delayedShard: string | undefined
  #hasNoise = false
  #moment = { map: slots, time: 0, revisions: new Map<number, number>() }
  #lostKind: string | undefined
  #events: { text: string }[] = []

  async open(): Promise<void> {
    const clock = this.#clock
    let ids = 0
    this.#host.register(transactionService({ randomUint32: () => ++ids }))
    const start = (shard: Shard) => ({
      vote: () => ({ canCommit: true, value: 0 }),
      apply: (name: string, records: readonly Change[]) => shard.store.owner.write([markOf(name), ...records]),
      call: (name: string | undefined) => name && shard.store.owner.write([markOf(name)]),
      isRead: (name: string | undefined) => name === undefined,
      tick() {},
    })
    this.#host.register({ name: 'marks', start })
    for (const id of slots.shards) {
      const engine = await openLogEngine('/data', { disk: new SimulatedDisk(), clock, config })
      this.#stores.push(new EngineStore(engine, { path: '/data', clock, config: storeConfig.parse({}) }))
      this.#host.attach(id, this.#stores[id])
    }
  }

  async close(): Promise<void> {
    this.#host.stop()
    await Promise.all(this.#stores.map((store) => store.close()))
  }

  /** Returns what has happened. */
  async run(line: string): Promise<string[]> {
    const [command, first, ...rest] = line.split(' ')
    const shard = Number(first)
    if (command === 'start' || command === 'explore')
      this.#start(first, Number.parseInt(rest[1], 10), rest.slice(2), command === 'explore')
    else if (command === 'lock')
      this.#unlocks.set(
        line,
        this.#host.shard(shard)!.locks.take([slots.lastSlotOf(shard)], { writes: rest, reads: [] }),
      )
    else if (command === 'unlock') this.#unlocks.get(line.slice(2))!()
    else if (command === 'delay') [this.#delayedKind, this.#delayedShard] = [first, rest[0]]
    else if (command === 'lose') this.#lostKind = first
    else if (command === 'deliver')
      for (const send of this.#delayed.splice(0, Number(first ?? Number.POSITIVE_INFINITY))) send()
    else if (command === 'repeat') void this.#send(this.#last.get(first)!)
    else if (command === 'restart') this.#host.attach(shard, this.#stores[shard])
    else if (command === 'parts') this.#events.push({ text: this.#parts() })
    else if (command !== 'wait') this.#runForSnapshots(command, first, rest[0])
    const durationMs = command === 'wait' ? Number(first) : command === 'past' ? traceMs : stepMs
    for (let ms = 0; ms < durationMs; ms++) await this.#clock.advanceAwaiting(1)
    return this.#events.splice(0).map(({ text }) => text)
  }

  /** The last message of a kind. */
  sent(kind: string): unknown {
    return this.#last.get(kind)?.request
  }

  #runForSnapshots(command: string, first: string, second: string | undefined): void {
    const router = this.#router
    const note = (text: string): void => void this.#events.push({ text })
    const list = (revisions: Iterable<number> | undefined): void =>
      note(revisions === undefined ? `${first} is not whole` : `${first} has ${this.#marksAt([...revisions])}`)
    if (command === 'snapshot')
      void wholeStateNow(router, 1000).then((state) => list(state?.map(({ revision }) => revision)))
    else if (command === 'past')
      void wholeStateBefore(router, this.#moment, 1000).then((state) => list(state?.values()))
    else if (command === 'noise') this.#hasNoise = true
    else if (command === 'moment') {
      const revisions = new Map(this.#stores.map(({ owner }, id) => [id, owner.revision]))
      this.#moment = { map: slots, time: this.#clock.now(), revisions }
    } else {
      assert.match(command, /^(put|get)$/)
      void router.call(Number(first), 'marks', second).then(() => note(`${second ?? 'the get'} is answered`))
    }
  }

  #marksAt(revisions: readonly number[]): string {
    const marks = this.#stores.flatMap(({ owner }, id) =>
      Array.from(owner.range(0, { at: revisions[id] }), (record) => `${Buffer.from(copyKey(record))} on ${id}`),
    )
    return (
      marks
        .filter((mark) => !mark.startsWith('noise'))
        .sort()
        .join(', ') || 'nothing'
    )
  }

  async #sendInRound(kind: string, call: Call): Promise<Reply> {
    if (call.shard === 0) this.#events.push({ text: kind })
    if (this.#isDelayed(kind, call)) await new Promise<void>((send) => this.#delayed.push(send))
    if (kind === 'look' && call.shard === 3 && this.#hasNoise) await this.#router.call(3, 'marks', 'noise')
    return this.#host.call(call)
  }

  #isDelayed(kind: string, { shard }: Call): boolean {
    return kind === this.#delayedKind && shard === Number(this.#delayedShard ?? shard)
  }

  #start(name: string, coordinator: number, words: readonly string[], explores: boolean): void {
    const shard = this.#host.shard(coordinator)!
    const partsWith = (sign: string): Map<number, Part> =>
      new Map(words.filter((word) => word[1] === sign).map(([id, , key]) => [+id, partOf(+id, key, name)]))
    const others = [...partsWith('=').keys()].filter((id) => id !== coordinator)
    coordinate(shard, {
      service: 'marks',
      parts: partsWith('='),
      checks: partsWith('?'),
      acknowledgement: 'quorum',
      ...(explores && { explore: async () => new Map(others.map((id) => [id, name])) }),
      decide: (_, records) => {
        shard.store.owner.write([markOf(name), ...records!])
        this.#events.push({ text: `${name} is decided` })
        return { isCommitted: true, value: undefined }
      },
    }).catch(({ code }) => this.#events.push({ text: `${name} fails with ${code}` }))
  }

  /** A message is listed when it is sent, and again if its reply comes after a later command. */
  async #send(call: Call): Promise<Reply> {
    if (call.service === 'marks') return this.#host.call(call)
    const { kind, id, work, round } = call.request as Partial<Record<string, string>> & { kind: string }
    this.#last.set(kind, call)
    if (kind === 'inquire' || kind === 'snapshot') return this.#host.call(call)
    if (roundKinds.includes(kind)) return this.#sendInRound(kind, call)
    if (kind === 'prepare') this.#names.set(id!, work!)
    const subject = `${work ?? this.#names.get(id!)} ${kind} ${call.shard}${round ? `, round ${round}` : ''}`
    const event = { text: `${subject}: ${this.#isDelayed(kind, call) ? 'delayed' : 'waits'}` }
    this.#events.push(event)
    if (this.#isDelayed(kind, call)) await new Promise<void>((send) => this.#delayed.push(send))
    const reply = await this.#host.call(call)
    const isVote = kind === 'prepare' || kind === 'check'
    event.text = isVote ? `${subject}: ${reply.value === undefined ? 'busy' : 'votes'}` : subject
    if (!this.#events.includes(event)) this.#events.push(event)
    if (kind !== this.#lostKind) return reply
    this.#lostKind = undefined
    throw routingErrors.outcome_unknown({ reason: 'the connection has closed' })
  }

  #parts(): string {
    const parts = this.#stores.flatMap(({ owner }, shard) =>
      readPrepared(owner).map(({ work }) => `${work} on ${shard}`),
    )
    return parts.sort().join(', ') || 'none'
  }
}

function markOf(name: string): Change {
  return putChange(0, Buffer.from(name), Buffer.alloc(0))
}

function partOf(shard: number, key: string, work: string): Part {
  return { slots: [slots.lastSlotOf(shard)], keys: { writes: [key], reads: [] }, work }
}
