/**
 * Builds large replies in time slices, no faster than their clients read them (core/sliced.ts).
 *
 * The reply reflects the state at which its command ran, and no part of it is sent before that state has committed. It
 * takes a placeholder in the client's output (`ReplySlot`), like a reply from another worker, so later replies and push
 * messages queue behind it.
 */

import { KiB, MiB, minute } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes'
import { copyKey, type Keyspace, Loads, load, type Range, type RecordView } from '@orbitkv/engine'
import type { StepTimes } from '@orbitkv/routing'
import { TimeSlice } from '@orbitkv/runtime'
import { release } from '@orbitkv/shard'
import type { ShardOwner, Snapshot } from '@orbitkv/store'
import { PastOwner } from '../commands/orbit/past-owner.ts'
import type { Client } from '../connection/client.ts'
import { ReplyOrder, type ReplySlot } from '../connection/reply-slot.ts'
import type { Call } from '../core/command.ts'
import type { Session } from '../core/session.ts'
import type { LongReplies, SlicedCommand, Steps } from '../core/sliced.ts'
import { keepArguments } from '../core/transaction.ts'
import { BuffersExhausted } from '../protocol/buffers.ts'
import { unavailableReply } from '../protocol/cluster-errors.ts'
import { CommandError } from '../protocol/command-error.ts'
import { OutputLimitReached, ReplyWriter, tooLargeReply } from '../protocol/reply.ts'
import { Scratch } from '../protocol/scratch.ts'
import { storeErrorText } from '../protocol/store-errors.ts'
import { placeholderSession } from './placeholder-session.ts'
import type { RedisShard } from './redis-shard.ts'
import { followSlices } from './request-records.ts'
import type { Turns } from './turns.ts'

const sliceBytesMax = 512 * KiB
/** A slice cannot be repeated after a miss, so up to this much is loaded before the slices that read it. */
const loadedAhead = { records: 1024, bytes: 4 * MiB }
/** A table backend reads a chunk of records at a time, so it may read this far beyond the last record of a slice. */
const chunkMax = { records: 256, bytes: 1 * MiB }
/**
 * A client that reads nothing for this long is disconnected, because its reply keeps an old revision from being
 * compacted.
 */
const stallMsMax = minute
/** The latest possible date. A snapshot at this date shows the newest state that is visible to readers. */
const endOfTime = new Date(8.64e15)

export class LongReplyQueue implements LongReplies {
  readonly #turns: Turns
  /**
   * For each client, a promise that resolves when its latest large reply is sent. A client's replies are built one at a
   * time.
   */
  readonly #last = new WeakMap<Client, Promise<void>>()

  constructor(turns: Turns) {
    this.#turns = turns
  }

  tryStart(call: Call, command: SlicedCommand): boolean {
    const turns = this.#turns
    const { shard } = turns
    const client = call.session as Client
    if (call.isInTransaction || client.replyMode !== 'on') return false
    // A value that must be fetched from the cold tier restarts the command, which is impossible once part of the reply
    // has been sent.
    if (shard.source.snapshot === undefined || shard.owner.hasColdTier === true) return false
    // The snapshot keeps the state from being compacted. The command may have seen uncommitted writes, which no
    // snapshot can show yet, but a snapshot of the newest committed state also retains every later one.
    // Taking it may read the disk, so the attempt must still be restartable.
    const pin = shard.source.snapshot(endOfTime)
    if (Loads.hasMissed) pin.close()
    Loads.forbidRestart()
    const reply = new LongReply(turns, command, pin)
    this.#last.set(client, reply.send(this.#last.get(client)))
    return true
  }
}

class LongReply {
  readonly #turns: Turns
  readonly #slot: ReplySlot
  readonly #pin: Snapshot
  readonly #client: Client
  readonly #shard: RedisShard
  readonly #isGated: boolean
  readonly #state: FrozenOwner
  readonly #writer: ReplyWriter<Session>
  readonly #call: Call
  readonly #slice: TimeSlice
  readonly #steps: Steps
  readonly #followed: ReturnType<typeof followSlices>
  /** Whether the steps are the arguments, as in MGET, rather than the records of a range. */
  readonly #readsKeys: boolean
  #stepCount = 0
  /** The step up to which data is in memory. The command has read the first ones before it became a long reply. */
  #loadedStepCount = 1

  /**
   * Takes over the running command: discards its partial reply, reserves a reply slot, and holds the current state for
   * reading.
   */
  constructor(turns: Turns, command: SlicedCommand, pin: Snapshot) {
    const { call, shard } = turns
    const { protocol, database } = call.session
    const session: Session = { ...placeholderSession, protocol, database }
    this.#turns = turns
    this.#client = call.session as Client
    this.#shard = shard
    this.#isGated = turns.isGated
    // The cast is safe: `tryStart` checked that the store has snapshots, and such a store can read at a given revision.
    this.#state = new FrozenOwner(shard.owner as ShardOwner)
    this.#writer = new ReplyWriter<Session>(turns.pool, turns.limits, call.server.stats)
    const own = { session, reply: this.#writer, arguments: keepArguments(call.arguments), scratch: new Scratch() }
    this.#call = { ...call, ...own }
    this.#slice = new TimeSlice(turns.clock, this.#client)
    this.#readsKeys = call.session.lastCommand?.keyRange?.last === -1
    const isOver = (bytes: number): boolean =>
      ++this.#stepCount >= this.#loadedStepCount ||
      this.#slice.isOver(bytes) ||
      (!this.#client.isLane && session.outputBytes >= sliceBytesMax)
    this.#steps = lazily(() => command(this.#call, { isOver }))
    this.#pin = pin
    shard.owner.endBatch()
    turns.reply.rewind()
    this.#client.order ??= new ReplyOrder(this.#client, turns.inbox)
    this.#slot = this.#client.order.newSlot()
    turns.reply.attach(this.#slot)
    this.#followed = followSlices({ ...call, arguments: own.arguments })
  }

  /**
   * Builds and sends the reply, once its state has committed and the client's `previous` large reply is done. Never
   * rejects.
   */
  async send(previous: Promise<void> | undefined): Promise<void> {
    try {
      const failure = await this.#charge('committingMs', () => this.#commit())
      await this.#charge('queuedMs', () => previous)
      if (failure !== undefined) this.#end(unavailableReply(failure))
      else await this.#build()
    } catch (error) {
      const text = this.#slot.bytesReceived === 0 ? errorReplyOf(error) : undefined
      if (text !== undefined) this.#end(text)
      else if (!this.#client.isClosed) this.#turns.abort(this.#client, error)
    } finally {
      this.#steps.return()
      this.#writer.close()
      this.#pin.close()
      this.#followed.end()
    }
  }

  async #charge<Result>(step: keyof StepTimes, work: () => Result | Promise<Result>): Promise<Result> {
    const { clock } = this.#turns
    const startedMs = clock.monotonic()
    const started = work()
    const result = started instanceof Promise ? await started : started
    this.#followed.record[step] += clock.monotonic() - startedMs
    return result
  }

  /** Waits until the state that the reply shows has committed. Resolves to the error if the commit fails. */
  async #commit(): Promise<Error | undefined> {
    // Yield first, so that the turn's other writes share the commit.
    await this.#slice.next()
    const { owner, isStopped, publishedRevision } = this.#shard
    if (!this.#isGated && this.#state.revision <= publishedRevision) return undefined
    if (isStopped) return new Error("the shard's leader changed")
    return new Promise((resolve) => release(owner, 'quorum', resolve, this.#turns.gate.durability))
  }

  async #build(): Promise<void> {
    const client = this.#client
    for (let isDone = false; !isDone && !client.isClosed; ) {
      if (this.#stepCount >= this.#loadedStepCount) await this.#charge('loadingMs', () => this.#loadAhead())
      await this.#slice.next()
      isDone = await this.#charge('runningMs', () => this.#runSlice())
      // A connection from another worker also carries other clients' commands, so a partial reply must never be sent on
      // it.
      if (isDone || !client.isLane) await this.#flush()
    }
    this.#end(new Uint8Array(0))
  }

  async #loadAhead(): Promise<void> {
    const { arguments: args, databases, session } = this.#call
    const first = 1 + this.#stepCount
    let count = loadedAhead.records
    if (databases.mayMiss) {
      const keyspace = databases.keyspaceOf(session.database)
      const readKey = (i: number): unknown =>
        this.#state.get(keyspace, args.bytes, args.start(first + i), args.end(first + i))
      if (this.#readsKeys) await load(Math.min(count, args.count - first), readKey)
      else await load(1, () => (count = this.#state.readAhead() || count))
    } else count = Number.POSITIVE_INFINITY
    this.#loadedStepCount = this.#stepCount + count
  }

  /** Runs the command for one time slice. Returns true if the command has finished. */
  #runSlice(): boolean {
    const call = this.#call
    const { databases } = this.#shard
    const { base } = databases
    // Throws if the store has been closed.
    this.#state.beginTurn()
    this.#turns.enterShard(this.#shard)
    databases.base = this.#state
    this.#writer.begin(call.session)
    try {
      // SWAPDB may have run since the command did, so read the database mapping from the frozen state. This read also
      // throws if a history retention limit has released the snapshot.
      databases.reread()
      databases.enter(call, call.session)
      return this.#steps.next().done === true
    } finally {
      this.#writer.end()
      databases.base = base
      databases.reread()
    }
  }

  async #flush(): Promise<void> {
    const { slices } = this.#writer
    for (let index = 0; index < slices.count && !this.#client.isClosed; index++) {
      const [chunk, start, end] = [slices.chunks[index]!, slices.starts[index]!, slices.ends[index]!]
      this.#slot.feed(chunk.bytes, start, end, false)
      this.#turns.inbox.flush()
      if (this.#client.isDraining) await this.#drained()
      else if (this.#client.isLane && this.#slice.isOver(end - start)) await this.#slice.next()
    }
    slices.truncate(0, 0)
  }

  async #drained(): Promise<void> {
    const client = this.#client
    const timer = this.#turns.clock.after(stallMsMax, () => {
      this.#call.server.log('warn', `closed connection ${client.id}: it stopped reading a large reply`)
      client.disconnect()
    })
    await client.drained()
    timer.cancel()
  }

  #end(bytes: Uint8Array): void {
    this.#slot.feed(bytes, 0, bytes.length, true)
    this.#turns.inbox.flush()
  }
}

/** Defers the call, because a command may start encoding before its first step, and that must happen inside a slice. */
function* lazily(start: () => Steps): Steps {
  yield* start()
}

/** Encodes an error as a reply. Returns undefined for an unexpected error, which is not reported to clients. */
function errorReplyOf(error: unknown): Uint8Array | undefined {
  if (error instanceof OutputLimitReached || error instanceof BuffersExhausted) return tooLargeReply
  const text = error instanceof CommandError ? error.message : storeErrorText(error)
  return text === undefined ? undefined : encodeText(`-${text.replace(/[\r\n]/g, ' ')}\r\n`)
}

/**
 * A read-only view of the store, fixed at its current revision. Keys are checked for expiry against the time at which
 * the view was created, whereas a historical read would use the time of the revision's write.
 */
class FrozenOwner extends PastOwner {
  readonly #base: ShardOwner
  /** The range that the command is reading, and the last key of it that was read. */
  #open: { readonly keyspace: Keyspace; readonly range: Range; lastKey: Uint8Array } | undefined

  constructor(base: ShardOwner) {
    super(base, { revision: base.revision, time: base.now() })
    this.#base = base
  }

  override get(keyspace: Keyspace, key: Uint8Array, start: number, end: number): RecordView | undefined {
    const record = this.#base.get(keyspace, key, start, end, this.revision)
    return record !== undefined && this.#isLive(record) ? record : undefined
  }

  override *range(keyspace: Keyspace, range: Range): Iterable<RecordView> {
    const open = this.#base.mayMiss ? { keyspace, range, lastKey: new Uint8Array(0) as Uint8Array } : undefined
    this.#open = open
    for (const record of super.range(keyspace, range)) {
      if (open !== undefined) open.lastKey = copyKey(record)
      if (this.#isLive(record)) yield record
    }
    this.#open = undefined
  }

  /** Reads the next records of the open range, for the sake of their misses. Returns how many a slice may use. */
  readAhead(): number {
    if (this.#open === undefined) return 0
    const { keyspace, range, lastKey } = this.#open
    const { gt, gte, lt, lte, reverse } = range
    const rest = reverse ? { gt, gte, lt: lastKey, reverse } : { gt: lastKey, lt, lte }
    let count = 0
    let bytes = 0
    const limit = loadedAhead.records + chunkMax.records
    for (const { valueBytes } of super.range(keyspace, { ...rest, limit } as Range)) {
      if (count < loadedAhead.records && bytes < loadedAhead.bytes) count++
      bytes += valueBytes
      if (bytes >= loadedAhead.bytes + chunkMax.bytes) break
    }
    return count
  }

  #isLive({ expiresAt }: RecordView): boolean {
    return expiresAt === 0 || expiresAt > this.now()
  }
}
