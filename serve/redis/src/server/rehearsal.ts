/**
 * Coordinates a transaction in which a command on one shard depends on what another holds, as in a script or LMOVE. A
 * script cannot pause for a reply, so the transaction is rehearsed under its locks:
 *
 * 1. A round runs it here without effect, and lists the pieces for each shard (rehearsal-round.ts).
 * 2. Each shard whose pieces have changed tries them, also without effect (trials.ts).
 * 3. This repeats until a round lists exactly what was tried. Two-phase commit then applies the pieces that write.
 *
 * Invariant: the last round has used only true replies, from keys that were locked before they were read.
 */

import type { Change } from '@orbitkv/engine'
import type { SlotMap } from '@orbitkv/routing'
import { type LockedKeys, loadAndRun, unknownRevision } from '@orbitkv/shard'
import { type Ask, coordinate, type Decision, type Part, type Plan } from '@orbitkv/transactions'
import { rehearsalMsMax } from '../config.ts'
import { lockedKeysOfWork } from '../workers/locked-keys.ts'
import { slotOfText, slotsOfKeys } from '../workers/routed-keys.ts'
import { argumentsOf, type ExecResult, type PieceWork, serviceName, type Work } from '../workers/shard-messages.ts'
import { oneShardRemedy } from '../workers/spread.ts'
import { noShard, RehearsalRound, type Share } from './rehearsal-round.ts'
import { type Trial, type Trials, writesOf } from './trials.ts'

/** Each round confirms at least one more reply, unless the script does something else each time that it runs. */
const futileRoundsMax = 128
/** After this many starts that found a slot taken, a transaction locks whole shards, so that the next start is its last. */
const startsMax = 8

/** What the sender of a transaction has asked for. */
export type Terms = Pick<Plan<unknown, unknown, unknown>, 'acknowledgement' | 'timeoutMs' | 'ticket' | 'onWithdrawn'>

export class Rehearsal {
  /** Set once the transaction is decided. */
  result: ExecResult | undefined
  readonly #trials: Trials
  readonly #work: Work
  readonly #map: SlotMap
  readonly #seed: number
  readonly #slots: Set<number>
  /** Undefined if the transaction locks whole slots. */
  readonly #keys: LockedKeys | undefined
  readonly #deadlineMs: number
  #locksAll = false
  #nowMs = 0
  /** Ends the transaction as its last round has found. Undefined if it must start again with more locks. */
  #finish: ((records: readonly Change[]) => Decision<undefined>) | undefined

  constructor(trials: Trials, work: Work, seed: number) {
    const declared = work.commands.map(argumentsOf).flatMap((args) => slotsOfKeys(trials.runner.find(args), args))
    this.#trials = trials
    this.#work = work
    this.#map = trials.hosted.router.slots
    this.#seed = seed
    this.#keys = lockedKeysOfWork(work, trials.runner.find)
    this.#deadlineMs = trials.hosted.clock.monotonic() + rehearsalMsMax(trials.runner)
    this.#slots = new Set([...declared, ...work.watched.map(([name]) => slotOfText(name.slice(1)))])
  }

  async run(terms: Terms): Promise<ExecResult> {
    for (let starts = 1; ; starts++) {
      const { results } = await coordinate<PieceWork | undefined, Trial, undefined, unknown>(this.#trials.hosted, {
        service: serviceName,
        parts: this.#partsOf(this.#slots),
        ...terms,
        explore: (ask) => this.#explore(ask),
        decide: (_, records) => this.#finish?.(records!) ?? { isCommitted: false, value: undefined },
      })
      if (this.result !== undefined) {
        const revisions = this.result.revisions?.map(
          ([shard, its]) => [shard, results.get(shard)?.revision ?? its] as const,
        )
        return { ...this.result, revisions: revisions ?? [] }
      }
      this.#locksAll ||= starts === startsMax
    }
  }

  #partsOf(slots: Iterable<number>): Map<number, Part<undefined>> {
    const map = this.#map
    if (this.#locksAll)
      return new Map(
        map.shards.map((shard) => [shard, { slots: 'all', lastSlot: map.lastSlotOf(shard), work: undefined }]),
      )
    const groups = Map.groupBy(slots, (slot) => map.shardOfSlot(slot))
    const [writes, reads] = [this.#keys?.writes ?? [], this.#keys?.reads ?? []].map((keys) =>
      Map.groupBy(keys, (key) => map.shardOfSlot(slotOfText(key))),
    )
    const keysOf = (shard: number): LockedKeys | undefined =>
      this.#keys && { writes: writes.get(shard) ?? [], reads: reads.get(shard) ?? [] }
    return new Map(Array.from(groups, ([shard, slots]) => [shard, { slots, keys: keysOf(shard), work: undefined }]))
  }

  async #explore(ask: Ask<PieceWork | undefined, Trial>): Promise<Map<number, PieceWork>> {
    const { hosted, runner } = this.#trials
    const known = new Map<number, Share & Partial<Trial>>()
    const watching = this.#work.watched.map(([name]) => this.#shardOf(name))
    this.#nowMs = hosted.clock.now()
    for (let rounds = 0; hosted.clock.monotonic() < this.#deadlineMs; rounds++) {
      const { round, own } = await loadAndRun(hosted, () => this.#rehearse(known))
      if (round.isStopped && watching.length === 0) return this.#endWith({ refusal: round.refusal })
      if (rounds > round.confirmedCount + futileRoundsMax)
        return this.#giveUp('must send the same commands whenever it gets the same replies')
      known.set(noShard, round.keyless)
      if (own !== undefined) known.set(hosted.id, own)
      if (round.needsAllSlots && !this.#locksAll) {
        this.#locksAll = true
        return new Map()
      }
      const added = this.#locksAll
        ? undefined
        : this.#partsOf([...round.slots].filter((slot) => !this.#slots.has(slot)))
      for (const slot of round.slots) this.#slots.add(slot)
      const shards = [...new Set([hosted.id, ...round.shares.keys(), ...watching, ...(added?.keys() ?? [])])]
      const piecesOf = (shard: number) => round.shares.get(shard)?.pieces ?? []
      const isTried = (shard: number) => shard === hosted.id || round.repeatsTrial(shard)
      const untried = shards.filter((shard) => added?.has(shard) || !isTried(shard))
      if (untried.length === 0) return this.#conclude(round, new Map(shards.map((shard) => [shard, known.get(shard)!])))
      const asked = untried.map(async (shard) => {
        const pieces = piecesOf(shard)
        const work = shard === hosted.id ? undefined : this.#trialOf(shard, pieces)
        const vote = await ask(shard, { slots: added?.get(shard)?.slots ?? [], work })
        if (vote?.value !== undefined) known.set(shard, { ...vote.value, pieces })
        return vote
      })
      // No answer may be outstanding when the locks are released.
      await Promise.allSettled(asked)
      if ((await Promise.all(asked)).includes(undefined)) return new Map()
      // A shard of this thread answers without a turn of the event loop, in which other requests could run.
      if (rounds > 0) await hosted.clock.turn()
    }
    return this.#giveUp(
      `may take ${rehearsalMsMax(runner)} ms for all its rounds, or more with a higher redis.script_ms`,
    )
  }

  #giveUp(rule: string): Map<number, PieceWork> {
    return this.#endWith({ refusal: `ERR a script across shards ${rule}; nothing was written. ${oneShardRemedy}` })
  }

  /** Runs a round. If it may be the last, this shard's writes are tried at once, so that no key expires in between. */
  #rehearse(known: ReadonlyMap<number, Share>): { round: RehearsalRound; own?: Share & Trial } {
    const trials = this.#trials
    const { id } = trials.hosted
    const round = trials.within(this.#nowMs, this.#seed, (call) =>
      new RehearsalRound(trials, call, this.#map, known).run(this.#work),
    )
    if ([...round.shares.keys()].some((shard) => shard !== id && !round.repeatsTrial(shard))) return { round }
    const share = round.shares.get(id)
    const pieces = share === undefined ? [] : writesOf(share.pieces, share.tried)
    const trial = trials.try(this.#trialOf(id, pieces))
    return { round, own: { ...trial, pieces } }
  }

  #trialOf(shard: number, pieces: PieceWork['pieces']): PieceWork {
    const watched = this.#work.watched.filter(([name]) => this.#shardOf(name) === shard)
    return { nowMs: this.#nowMs, pieces, trial: { seed: this.#seed, watched, yieldsAfterMs: this.#work.yieldsAfterMs } }
  }

  #shardOf(name: string): number {
    return this.#map.shardOfSlot(slotOfText(name.slice(1)))
  }

  /** Returns the work of the other shards that write. */
  #conclude(round: RehearsalRound, shares: ReadonlyMap<number, Share & Partial<Trial>>): Map<number, PieceWork> {
    const { runner, shard: own } = this.#trials
    const refusal = round.refusal ?? shares.get(own.id)!.tried.find((one) => one.refusal)?.refusal
    if ([...shares.values()].some(({ isWatchBroken }) => isWatchBroken)) return this.#endWith({})
    if (refusal !== undefined) return this.#endWith({ refusal })
    const workOf = (shard: number): PieceWork => {
      const { pieces, tried, expiring = [], expiries = [] } = shares.get(shard)!
      return { nowMs: this.#nowMs, pieces: [...writesOf(pieces, tried), ...expiries], expiring }
    }
    const others = [...shares.keys()].filter((shard) => shard !== own.id)
    const works = new Map(
      others.map((shard) => [shard, workOf(shard)] as const).filter(([, { pieces }]) => pieces.length > 0),
    )
    this.#finish = (records) => {
      // If no other shard writes, there is no decision to record.
      const isCommitted = works.size > 0
      this.#trials.apply(workOf(own.id), isCommitted ? records : [], ({ server }) => {
        for (const effect of round.effects) server.later(effect)
        for (const piece of round.publishes) runner.runPiece(piece)
        own.notifications.committed(round.events)
      })
      this.result = {
        replies: round.replies,
        revisions: others.map((shard) => [shard, works.has(shard) ? unknownRevision : shares.get(shard)!.revision!]),
      }
      const hasMessages = round.events.length + round.publishes.length > 0
      return { isCommitted, value: undefined, ...(hasMessages && { announced: runner.announced(own) }) }
    }
    return works
  }

  #endWith(result: ExecResult): Map<number, PieceWork> {
    this.result = result
    return new Map()
  }
}
