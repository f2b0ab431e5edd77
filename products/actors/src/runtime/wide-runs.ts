/**
 * Keeps *wide* runs in memory between their turns: those with many open entries, and long ones that wait for a child. Otherwise the end
 * of each of N children would read N entries and replay N calls.
 *
 * Invariant: this is only a cache. The store has all that a run needs, so anything here may be dropped at any moment.
 */

import { type ActorName, labelOf } from '../protocol.ts'
import type { Stored } from '../storage/records.ts'
import type { ShardTurn } from './turn.ts'

/** A run with fewer entries is cheap to replay. */
export const wideEntriesMin = 16
const runsMax = 256

interface WideRun {
  /** Tells the run from an earlier one with its id. */
  readonly sequence: number
  readonly entries: ReadonlyMap<number, Stored<'steps'>>
  /** The last turn, whose method rests at its checkpoint. */
  turn?: ShardTurn | undefined
}

export class WideRuns {
  /** The least recently written is first. */
  readonly #runs = new Map<string, WideRun>()

  find(actor: ActorName, id: string): WideRun | undefined {
    return this.#runs.get(`${labelOf(actor)}\0${id}`)
  }

  /** Each attempt of a run takes its resting turn, so that turn is always the one that wrote the last checkpoint. */
  takeTurn(actor: ActorName, id: string): ShardTurn | undefined {
    const run = this.find(actor, id)
    if (run?.turn === undefined) return undefined
    const { turn } = run
    run.turn = undefined
    if (!turn.isStale) return turn
    turn.dismiss()
    return undefined
  }

  /** Call it after each write of a run, with undefined unless the run is wide. */
  onWritten(actor: ActorName, id: string, run: WideRun | undefined): void {
    const name = `${labelOf(actor)}\0${id}`
    const old = this.#runs.get(name)
    const isWide = run !== undefined
    if (isWide && old?.sequence === run.sequence) {
      run.turn = old.turn
      this.#runs.delete(name)
    } else this.#drop(name)
    if (isWide) this.#runs.set(name, run)
    if (this.#runs.size > runsMax) this.#drop(this.#runs.keys().next().value!)
  }

  /** Drops the runs whose actors have left memory, or whose code has been replaced. */
  tick(): void {
    for (const [name, { turn }] of this.#runs) if (turn?.isStale) this.#drop(name)
  }

  clear(): void {
    for (const name of this.#runs.keys()) this.#drop(name)
  }

  #drop(name: string): void {
    this.#runs.get(name)?.turn?.dismiss()
    this.#runs.delete(name)
  }
}
