/**
 * Takes the snapshots of the present for a whole cluster, on the leader of the shard that owns slot 0.
 *
 * Shards apply transactions in different orders, so there may never be a moment at which all are whole. An attempt makes
 * one, in rounds that each go to all shards at once. For example, shard 1 coordinates the transfers T and U to shard 2:
 *
 *   look, look   Both shards answer, but their revisions have changed. Equal ones would have been the snapshot.
 *   pause        1 has decided T, and answers once 2 has applied it. U has its votes, and must now wait for its decision.
 *   close        1 notes revision 40, and 2 notes 17. A put then gets revision 41 on 1, and its reply is held.
 *   open         1 and 2 confirm 40 and 17, which have all of T and nothing of U. The put is answered, and U is decided.
 *
 * Invariants:
 * 1. A round starts only after every shard has answered the one before. So there is a moment at which all gates are closed,
 *    every decided transaction is applied, and no reply has shown a later write. The snapshot is the state at that moment.
 * 2. A caller gets revisions that the shards noted after it asked. All who wait share one attempt.
 * 3. No gate is paused unless every shard has just answered.
 * 4. After it has used the gates, the taker rests, so that they are open for most of the time.
 *
 * ./scenarios has more examples.
 */

/// <reference lib="es2024.promise" />

import { OrbitError } from '@orbitkv/base'
import type { SlotMap } from '@orbitkv/routing'
import type { Shard } from '@orbitkv/shard'
import { lookMsMax } from './gate.ts'
import { askAll, type SlotRevisions, type SnapshotMessage } from './messages.ts'

/** A gate's time limit is that of this many rounds of `look`, or the minimum. Each attempt that runs out of time at least doubles it. */
const gateRounds = 3
const gateMsMin = 80
/** It is less than the time for which a request waits for the locks of a paused transaction. */
const gateMsMax = 3000
/** The rest is this many times as long as the use of the gates. Past `restMsMax`, it is only as long as that use. */
const restFactor = 6
const restMsMax = 1000

type Callers = PromiseWithResolvers<SlotRevisions | undefined>
/** A revision for each of a slot map's shards, or undefined where the shard has named none. */
type Answers = readonly (number | undefined)[]

export class SnapshotTaker {
  readonly #shard: Shard
  readonly #idPrefix: string
  #count = 0
  /** The least limit of the next attempt, by what the last one has shown. */
  #learnedMs = 0
  #restUntilMs = 0
  #isRunning = false
  /** The callers of the attempt that is under way, and those of the next. */
  #current: Callers | undefined
  #next: Callers | undefined

  constructor(shard: Shard, idPrefix: string) {
    this.#shard = shard
    this.#idPrefix = idPrefix
  }

  /** Resolves to undefined if the attempt fails. */
  take(): Promise<SlotRevisions | undefined> {
    this.#next ??= Promise.withResolvers()
    const { promise } = this.#next
    if (!this.#isRunning) void this.#serve()
    return promise
  }

  stop(): void {
    this.#current?.resolve(undefined)
    this.#next?.resolve(undefined)
    this.#current = undefined
    this.#next = undefined
  }

  async #serve(): Promise<void> {
    const { clock } = this.#shard
    this.#isRunning = true
    while (this.#next !== undefined) {
      const restMs = this.#restUntilMs - clock.monotonic()
      if (restMs > 0) await clock.sleep(restMs)
      this.#current = this.#next
      this.#next = undefined
      this.#current?.resolve(await this.#attempt().catch(this.#failed))
    }
    this.#isRunning = false
  }

  /** A shard that is down or has been split ends an attempt with a coded error. The callers ask again. */
  readonly #failed = (error: unknown): undefined => {
    if (!(error instanceof OrbitError)) this.#shard.reportError(error)
  }

  async #attempt(): Promise<SlotRevisions | undefined> {
    const { clock, router } = this.#shard
    const map = router.slots
    const first = await this.#look(map)
    const second = await this.#look(map)
    const isQuiet = first.answers.every((revision, i) => revision !== undefined && revision === second.answers[i])
    if (isQuiet) return slotRevisionsOf(map, first.answers)
    // One of the rounds may have waited for a failover, which says nothing about the time of a commit.
    const neededMs = Math.max(gateRounds * Math.min(first.ms, second.ms), gateMsMin, this.#learnedMs)
    const limitMs = Math.ceil(Math.min(neededMs, gateMsMax))
    if (this.#current === undefined) return undefined
    this.#learnedMs = Math.max(2 * limitMs, gateRounds * Math.max(first.ms, second.ms))
    if (second.ms > limitMs) return undefined
    const startedMs = clock.monotonic()
    const revisions = await this.#useGates(map, limitMs)
    if (revisions !== undefined) this.#learnedMs = Math.min(limitMs, 2 * (clock.monotonic() - startedMs))
    return revisions
  }

  async #look(map: SlotMap): Promise<{ answers: Answers; ms: number }> {
    const { clock } = this.#shard
    const startedMs = clock.monotonic()
    const answers = await this.#round<number | undefined>(map, { kind: 'look' }, lookMsMax)
    return { answers, ms: clock.monotonic() - startedMs }
  }

  async #useGates(map: SlotMap, limitMs: number): Promise<SlotRevisions | undefined> {
    const { clock } = this.#shard
    const id = `${this.#idPrefix}.${(++this.#count).toString(36)}`
    const allAgree = async (message: SnapshotMessage): Promise<boolean> =>
      (await this.#round<boolean>(map, message, limitMs).catch(this.#failed))?.every(Boolean) === true
    const startedMs = clock.monotonic()
    const isPaused = await allAgree({ kind: 'pause', id, limitMs })
    // On slow machines an attempt outlasts the request that began it, and must serve the one that has replaced it.
    if (isPaused && this.#current !== undefined) {
      this.#next?.resolve(this.#current.promise)
      this.#next = undefined
    }
    const isClosed = isPaused && (await allAgree({ kind: 'close', id }))
    const usedMs = Math.min(clock.monotonic() - startedMs, limitMs)
    const answers = await this.#round<number | undefined>(
      map,
      { kind: 'open', id },
      isClosed ? lookMsMax : limitMs,
    ).catch(this.#failed)
    this.#restUntilMs = clock.monotonic() + Math.min(restFactor * usedMs, Math.max(restMsMax, usedMs))
    return isClosed && answers !== undefined ? slotRevisionsOf(map, answers) : undefined
  }

  #round<Value>(map: SlotMap, message: SnapshotMessage, timeoutMs: number): Promise<Value[]> {
    return askAll(this.#shard.router, map, timeoutMs, () => message)
  }
}

function slotRevisionsOf(map: SlotMap, answers: Answers): SlotRevisions | undefined {
  if (!answers.every((revision) => revision !== undefined)) return undefined
  const ranges = map.shards.flatMap((shard, i) =>
    map.rangesOf(shard).map((range) => ({ ...range, revision: answers[i] })),
  )
  return ranges.sort((a, b) => a.first - b.first)
}
