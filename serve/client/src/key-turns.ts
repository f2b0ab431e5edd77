/**
 * Orders a client's writes of each key. Requests can overtake each other on separate connections, in retries and while they
 * wait for locks, so a write starts only once the earlier writes of its keys have ended. Puts and deletes that share a
 * request share a turn (batcher.ts).
 *
 * Writes of a common key would then take a sync each. A request to one shard therefore starts early, as soon as the earlier
 * ones are sent, and names them. The shard refuses it unless it has run them all, and only then does it wait for their ends.
 *
 * A write's timeout counts from its call, or from the last success of an earlier write while it waited. So a queue that
 * moves times nobody out, and in an outage each write fails at its own timeout.
 *
 * Invariant: a turn waits only for earlier turns, and ends after them. Two keys with the same hash cause a needless wait at worst.
 */

import { hasCode, raceAbort } from '@orbitkv/base'
import { awaited, portableClock as clock } from '@orbitkv/runtime/portable'
import { keyOf, type NamedKeyspace, type Operation, toBytes } from './encoding.ts'
import { clientErrors } from './errors.ts'
import type { Bytes, CallOptions } from './types.ts'

/**
 * `single` writes share a request, a `batch` is one request, and an `indexed` write or a `merge` takes several. A `commit` ends
 * a transaction.
 */
export type WriteKind = 'single' | 'batch' | 'indexed' | 'merge' | 'commit'

export class Turn {
  readonly kind: WriteKind
  /** The hashes of the keys that it writes. */
  hashes: number[] = []
  /** The turns that follow each other share the time of their last success. */
  readonly queue: { movedMs: number }
  /** The name that its request has given to the shard. */
  name: string | undefined
  /** Resolves once it and all earlier turns have ended. */
  readonly ended: Promise<void>
  /** Ends its wait for the earlier turns, which it may then overtake. */
  stopWaiting: (() => void) | undefined
  readonly #turns: KeyTurns
  #earlier: readonly Turn[]
  #hasEnded = false
  #onEnded!: () => void
  #onSent!: () => void
  #sent = this.#nextSending()

  constructor(turns: KeyTurns, kind: WriteKind, earlier: readonly Turn[]) {
    this.#turns = turns
    this.kind = kind
    this.#earlier = earlier
    this.queue = earlier[0]?.queue ?? { movedMs: -Infinity }
    this.ended = new Promise((resolve) => {
      this.#onEnded = resolve
    })
  }

  /** Calls `send` in its turn. If `mayBeEarly`, it first tries to do so earlier, with the names of the earlier requests. */
  async run<Result>(mayBeEarly: boolean, send: (after?: string[]) => Promise<Result>): Promise<Result> {
    const earlier = this.#earlier
    if (earlier.length > 0) {
      const stopped = new Promise<void>((resolve) => {
        this.stopWaiting = resolve
      })
      if (mayBeEarly) {
        await Promise.race([stopped, Promise.all(earlier.map((turn) => turn.#sent))])
        const after = earlier.flatMap(({ name }) => name ?? [])
        try {
          if (after.length === earlier.length) return await this.#send(send, after)
        } catch (error) {
          // An older server refuses the request as malformed.
          if (!hasCode(error, 'kv.condition_failed') && !hasCode(error, 'http.bad_request')) throw error
          this.#sent = this.#nextSending()
        }
      }
      await Promise.race([stopped, endOf(earlier)])
      // The callers of the earlier writes may write again at once, and can then still join this request.
      if (this.kind === 'single') await new Promise<void>(clock.defer)
    }
    return this.#send(send)
  }

  /** Says that its writes have ended. One that has failed or was aborted must not let the next one start early. */
  readonly end = (): void => {
    if (!this.#earlier.every((turn) => turn.#hasEnded)) return void endOf(this.#earlier).then(this.end)
    const { last, unsent } = this.#turns
    unsent.delete(this)
    for (const hash of this.hashes) if (last.get(hash) === this) last.delete(hash)
    this.#earlier = []
    this.#hasEnded = true
    this.#onSent()
    this.#onEnded()
  }

  #send<Result>(send: (after?: string[]) => Promise<Result>, after?: string[]): Promise<Result> {
    const result = send(after)
    this.#onSent()
    return result
  }

  #nextSending(): Promise<void> {
    return new Promise((resolve) => {
      this.#onSent = resolve
    })
  }
}

export class KeyTurns {
  /** The last turn of each key that is being written, by `hashOf`. */
  readonly last: Map<number, Turn> = new Map()
  /** The turns with requests that the transport has not seen yet, and for which it would not delay its closing. */
  readonly unsent: Set<Turn> = new Set()

  /** Starts `write` in its turn, with what is left of its timeout. With a `name`, it may start early and be followed early. */
  async run<Result, Options extends CallOptions>(
    kind: WriteKind,
    keys: readonly Pick<Operation, 'keyspace' | 'key'>[],
    write: (options: Options, after?: string[]) => Promise<Result>,
    options: Options,
    timeoutMs: number,
    name?: string,
  ): Promise<Result> {
    const { signal } = options
    const hashes = keys.map((operation) => hashOf(operation.keyspace, keyOf(operation)))
    // A transaction would conflict with every merge and transaction that it waited for.
    const earlier = [...new Set(hashes.map((hash) => this.last.get(hash)))].filter(
      (turn): turn is Turn => turn !== undefined && (kind !== 'commit' || turn.kind !== 'merge'),
    )
    const turn = new Turn(this, kind, earlier)
    turn.name = name
    if (kind !== 'commit') turn.hashes = hashes
    for (const hash of turn.hashes) this.last.set(hash, turn)
    if (earlier.length > 0 || readsFirst(turn)) this.unsent.add(turn)
    // Such writes would conflict with each other, so their wait for each other is not part of their timeouts.
    const isPatient = earlier.length === 0 || (readsFirst(turn) && earlier.every(readsFirst))
    const calledMs = clock.monotonic()
    let hasExpired = false
    const expire = (): void => {
      hasExpired = true
      turn.stopWaiting?.()
    }
    const isUnlimited = earlier.length === 0 || (isPatient && kind === 'merge')
    const timer = isUnlimited ? undefined : clock.after(timeoutMs, expire, awaited)
    const send = (after?: string[]): Promise<Result> => {
      signal?.throwIfAborted()
      if (isPatient) return write(options)
      const startMs = Math.max(calledMs, turn.queue.movedMs)
      if (hasExpired && startMs === calledMs) throw noReply(timeoutMs)
      const timeout = Math.max(1, Math.ceil(timeoutMs - (clock.monotonic() - startMs)))
      return write({ ...options, signal, timeout }, after)
    }
    try {
      const written = turn.run(name !== undefined, send)
      const result = await raceAbort(written, signal ?? undefined, () => signal?.throwIfAborted() as never)
      turn.queue.movedMs = clock.monotonic()
      return result
    } finally {
      timer?.cancel()
      turn.end()
    }
  }

  /** Resolves once the writes with unsent requests have ended, or after `waitMsMax`. Returns undefined if there are none. */
  drain(waitMsMax: number): Promise<void> | undefined {
    if (this.unsent.size === 0) return undefined
    return new Promise((resolve) => {
      const timer = clock.after(waitMsMax, resolve, awaited)
      void endOf([...this.unsent]).then(() => {
        timer.cancel()
        resolve()
      })
    })
  }
}

export function noReply(timeoutMs: number): Error {
  return clientErrors.timeout({ timeoutMs, reason: 'no reply' })
}

function readsFirst({ kind }: Turn): boolean {
  return kind === 'indexed' || kind === 'merge'
}

function endOf(turns: readonly Turn[]): Promise<unknown> {
  return Promise.all(turns.map(({ ended }) => ended))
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
