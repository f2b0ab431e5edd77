/**
 * Orders and times a client's writes of each key. Requests can overtake each other on separate connections, in retries and
 * while they wait for locks, so a write starts only once the earlier writes of its keys have ended. Writes that share a request
 * share a turn (batcher.ts).
 *
 * Writes of a common key would then take a sync each. A request to one shard therefore starts early, as soon as the earlier
 * ones are sent, and names them. The shard refuses it unless it has run them all, and only then does it wait for their ends.
 *
 * A write's timeout counts from its call, or from the last success in its queue while it waited. So a queue that moves times
 * nobody out, and in an outage each write fails at its own timeout.
 *
 * Invariants: a turn waits only for earlier turns, ends after them, and never overtakes them. Two keys with the same hash
 * cause a needless wait at worst.
 */

import { assert, hasCode, raceAbort } from '@orbitkv/base'
import { awaited, portableClock as clock, type Timer } from '@orbitkv/runtime/portable'
import { type NamedKeyspace, toBytes } from './encoding.ts'
import { clientErrors, isOfWholeRequest, needsRegrouping } from './errors.ts'
import type { QueuedMerge } from './queries/merges.ts'
import type { Bytes, CallOptions } from './types.ts'

/**
 * `shared` writes share a request, and a `batch` is one request. An `indexed` write or a `merge` may take several. A `commit`
 * ends a transaction.
 */
export type WriteKind = 'shared' | 'batch' | 'indexed' | 'merge' | 'commit'

/** The states of a turn, in their order. A turn is waiting again if the shard refuses its early request. */
const waiting = 0
const sent = 1
const ended = 2

/** The turns that follow each other. A turn that follows several joins their queues. */
interface Queue {
  /** The time of the last success. */
  movedMs: number
  joined?: Queue
}

export class Turn {
  declare readonly kind: WriteKind
  /** The hashes of the keys that it writes. */
  readonly hashes: number[] = []
  /** The name that its request has given to the shard. */
  name: string | undefined
  merge: QueuedMerge | undefined
  readonly #turns: KeyTurns
  #earlier: readonly Turn[]
  #queue: Queue
  #state: number = waiting
  #waiters: (() => void)[] | undefined

  constructor(turns: KeyTurns, kind: WriteKind, earlier: readonly Turn[]) {
    this.#turns = turns
    this.kind = kind
    this.#earlier = earlier
    const queue = earlier.length > 0 ? earlier[0].#joinedQueue() : { movedMs: -Infinity }
    for (const turn of earlier) if (turn.#joinedQueue() !== queue) turn.#queue.joined = queue
    this.#queue = queue
  }

  /** Makes the later writes of a key follow this turn. */
  claim(hash: number): void {
    const { last } = this.#turns
    if (last.get(hash) === this) return
    last.set(hash, this)
    this.hashes.push(hash)
  }

  /** Calls `send` in its turn. If `mayBeEarly`, it first tries to do so earlier, with the names of the earlier requests. */
  run<Result>(mayBeEarly: boolean, send: (after?: string[]) => Promise<Result>): Promise<Result> {
    return this.#earlier.length === 0 ? this.start(send) : this.#runLater(mayBeEarly, send)
  }

  async #runLater<Result>(mayBeEarly: boolean, send: (after?: string[]) => Promise<Result>): Promise<Result> {
    const earlier = this.#earlier
    if (mayBeEarly) {
      await Turn.reach(earlier, sent)
      const after = earlier.flatMap(({ name }) => name ?? [])
      try {
        if (after.length === earlier.length) return await this.start(send, after)
      } catch (error) {
        if (!hasCode(error, 'kv.condition_failed') && !needsRegrouping(error) && !isOfWholeRequest(error)) throw error
        if (this.#state === sent) this.#state = waiting
      }
    }
    await Turn.reach(earlier, ended)
    // The callers of the earlier writes may write again at once, and can then still join this request.
    if (this.kind === 'shared') await new Promise<void>(clock.defer)
    return this.start(send)
  }

  /** What is left of the timeout of a write that was called at `calledMs`. */
  leftMs(calledMs: number, timeoutMs: number): number {
    return Math.max(calledMs, this.#joinedQueue().movedMs) + timeoutMs - clock.monotonic()
  }

  /** Calls `fail` once the timeout of a write that is called now has passed. */
  limit(timeoutMs: number, fail: (error: Error) => void): Timer {
    let startMs = clock.monotonic()
    const check = (): void => {
      const { movedMs } = this.#joinedQueue()
      if (movedMs > startMs) timer = clock.after(Math.max(0, this.leftMs(startMs, timeoutMs)), check, awaited)
      else fail(clientErrors.timeout({ timeoutMs, reason: 'no reply' }))
      startMs = movedMs
    }
    let timer = clock.after(timeoutMs, check, awaited)
    return { cancel: () => timer.cancel() }
  }

  /** Says that its writes have ended. One that has failed or was aborted must not let the next one start early. */
  end(hasSucceeded: boolean): void {
    if (hasSucceeded) this.#joinedQueue().movedMs = clock.monotonic()
    if (this.#earlier.some((turn) => turn.#state !== ended))
      return void Turn.reach(this.#earlier, ended).then(() => this.end(false))
    const { last, unsent } = this.#turns
    unsent.delete(this)
    for (const hash of this.hashes) if (last.get(hash) === this) last.delete(hash)
    this.#earlier = []
    this.#advance(ended)
  }

  static async reach(turns: readonly Turn[], state: number): Promise<void> {
    for (const turn of turns) {
      while (turn.#state < state) {
        await new Promise<void>((resolve) => {
          turn.#waiters ??= []
          turn.#waiters.push(resolve)
        })
      }
    }
  }

  /** Calls `send` now. Without `after`, the earlier turns must have ended. */
  start<Result>(send: (after?: string[]) => Result, after?: string[]): Result {
    assert(
      after !== undefined || this.#earlier.every((turn) => turn.#state === ended),
      'a turn overtakes no earlier one',
    )
    const result = send(after)
    this.#advance(sent)
    return result
  }

  #advance(state: number): void {
    this.#state = Math.max(state, this.#state)
    for (const resolve of this.#waiters?.splice(0) ?? []) resolve()
  }

  #joinedQueue(): Queue {
    while (this.#queue.joined !== undefined) this.#queue = this.#queue.joined
    return this.#queue
  }
}

export class KeyTurns {
  /** The last turn of each key that is being written, by `hashOf`. */
  readonly last: Map<number, Turn> = new Map()
  /** The turns with requests that the transport has not seen yet, and for which it would not delay its closing. */
  readonly unsent: Set<Turn> = new Set()

  /** The turns that a write of these keys must follow. A transaction would conflict with every merge that it waited for. */
  before(kind: WriteKind, hashes: readonly number[]): Turn[] {
    const earlier = new Set<Turn>()
    for (const hash of hashes) {
      const turn = this.last.get(hash)
      if (turn !== undefined && (kind !== 'commit' || turn.kind !== 'merge')) earlier.add(turn)
    }
    return [...earlier]
  }

  /** Starts `write` in a turn of its own, with what is left of its timeout. With a `name`, it may start early and be followed early. */
  async run<Result, Options extends CallOptions>(
    kind: WriteKind,
    hashes: readonly number[],
    write: (options: Options, after?: string[]) => Promise<Result>,
    options: Options,
    timeoutMs: number,
    { name, merge }: Partial<Pick<Turn, 'name' | 'merge'>> = {},
  ): Promise<Result> {
    const { signal } = options
    const earlier = this.before(kind, hashes)
    const turn = new Turn(this, kind, earlier)
    turn.name = name
    turn.merge = merge
    if (kind !== 'commit') for (const hash of hashes) turn.claim(hash)
    this.unsent.add(turn)
    // Writes that read first would conflict with each other, so each has its whole timeout once its turn has come.
    const isPatient = earlier.length === 0 || [turn, ...earlier].every(readsFirst)
    const isTimed = earlier.length > 0 && !(isPatient && kind === 'merge')
    const calledMs = clock.monotonic()
    let timer: Timer | undefined
    let isOver = false
    let hasSucceeded = false
    const send = (after?: string[]): Promise<Result> => {
      signal?.throwIfAborted()
      if (isOver) throw clientErrors.closed({ what: 'call' })
      if (after === undefined) timer?.cancel()
      if (isPatient) return write(options, after)
      return write({ ...options, signal, timeout: Math.max(1, Math.ceil(turn.leftMs(calledMs, timeoutMs))) }, after)
    }
    try {
      let written = turn.run(name !== undefined, send)
      if (isTimed) {
        written = new Promise((resolve, reject) => {
          timer = turn.limit(timeoutMs, reject)
          written.then(resolve, reject)
        })
      }
      const result = await raceAbort(written, signal ?? undefined)
      hasSucceeded = true
      return result
    } finally {
      isOver = true
      timer?.cancel()
      turn.end(hasSucceeded)
    }
  }

  /** Resolves once the writes with unsent requests have ended, or after `waitMsMax`. Returns undefined if there are none. */
  drain(waitMsMax: number): Promise<void> | undefined {
    if (this.unsent.size === 0) return undefined
    return new Promise((resolve) => {
      const timer = clock.after(waitMsMax, resolve, awaited)
      void Turn.reach([...this.unsent], ended).then(() => {
        timer.cancel()
        resolve()
      })
    })
  }
}

function readsFirst({ kind }: Turn): boolean {
  return kind === 'indexed' || kind === 'merge'
}

/** FNV-1a, cut to a small integer. Text has the hash of its bytes. */
export function hashOf(keyspace: NamedKeyspace | undefined, key: Bytes): number {
  const isText = typeof key === 'string'
  let hash = keyspace === undefined ? 0x811c9dc5 : hashOf(undefined, keyspace.name)
  for (let at = 0; at < key.length; at++) {
    const unit = isText ? key.charCodeAt(at) : key[at]
    if (isText && unit > 0x7f) return hashOf(keyspace, toBytes(key, 'key'))
    hash = Math.imul(hash ^ unit, 0x01000193)
  }
  return hash >> 1
}
