/**
 * One heartbeat between two workers, for all the shards that one leads and the other follows.
 * Spec: docs/formats/peer-v1.md
 *
 * A heartbeat names a roster: a list of shards, each with its election. The roster itself is sent only when it has
 * changed or the follower lacks it, so an idle shard adds no bytes. Dormant shards have a heartbeat and a roster of their
 * own, which are sent less often.
 *
 * Read leases (rule 11) stay safe, because a heartbeat is an empty `append` to each shard of its roster:
 * 1. Each leader has started its round, and so read the lease's clock, before the heartbeat is sent.
 * 2. The follower confirms each shard on its own, only in the roster's election, and renews that shard's vote hold
 *    before it answers.
 * 3. A roster has a random id and never changes, so both sides mean the same elections by it, whichever restarts.
 * 4. An answer counts only for the rounds that went with that heartbeat, and only for the shards that it confirms.
 */

import { assert } from '@orbitkv/base'
import { dormantTicks } from './core/dormancy.ts'
import { electionTicks } from './core/progress.ts'
import type { Beat, ReplicaProtocol } from './protocol.ts'

export const heartbeatMethod = 'heartbeat'

type Roster = readonly (readonly [shard: number, election: string])[]
export type HeartbeatRequest = readonly [rosterId: string, roster?: Roster | undefined, isDormant?: true]
/** The shards that the follower does not confirm. Undefined if it does not know the roster. */
export type HeartbeatReply = readonly number[] | undefined

export interface HeartbeatOptions {
  /** The worker of a node that has its replica of a shard. */
  readonly workerOf: (node: string, shard: number) => number
  /** Calls that worker, on the connection that the shard's appends use. */
  readonly call: (node: string, shard: number, request: HeartbeatRequest) => Promise<HeartbeatReply>
  /** This worker's replica of a shard. Throws if it has none. */
  readonly replica: (shard: number) => Pick<ReplicaProtocol, 'append'>
  readonly newId: () => string
}

interface SentRoster {
  readonly id: string
  readonly roster: Roster
  isKnown: boolean
  /** The last tick at which it was used. */
  tick: number
}

export class Heartbeats {
  readonly #options: HeartbeatOptions
  /** The beats of this tick, and the last rosters, by follower and dormancy. */
  readonly #due = new Map<string, { readonly node: string; readonly beats: Beat[] }>()
  readonly #sent = new Map<string, SentRoster>()
  /** The received rosters by id. A roster is dropped once no heartbeat has named it for an election timeout. */
  readonly #received = new Map<string, { readonly roster: Roster; tick: number }>()
  #ticks = 0

  constructor(options: HeartbeatOptions) {
    this.#options = options
  }

  add(node: string, beat: Beat): void {
    const follower = `${node}/${this.#options.workerOf(node, beat.shard)}/${beat.isDormant === true}`
    if (!this.#due.has(follower)) this.#due.set(follower, { node, beats: [] })
    this.#due.get(follower)!.beats.push(beat)
  }

  /** Sends the beats that were added. Call after the tick of every replica. */
  tick(): void {
    this.#ticks++
    for (const [id, { tick }] of this.#received) if (this.#ticks - tick > electionTicks) this.#received.delete(id)
    for (const [follower, { tick }] of this.#sent) if (this.#ticks - tick > dormantTicks) this.#sent.delete(follower)
    for (const [follower, { node, beats: added }] of this.#due) {
      const beats = added.filter((beat) => beat.isWanted())
      if (beats.length === 0) continue
      const sent = this.#rosterOf(beats, this.#sent.get(follower))
      sent.tick = this.#ticks
      this.#sent.set(follower, sent)
      this.#send(node, sent, beats)
    }
    this.#due.clear()
  }

  /** The follower's side. An empty append waits for no disk, so one shard cannot delay the others. */
  async receive([id, sent, isDormant]: HeartbeatRequest): Promise<HeartbeatReply> {
    const roster = sent ?? this.#received.get(id)?.roster
    if (roster === undefined) return undefined
    this.#received.set(id, { roster, tick: this.#ticks })
    const answers = await Promise.allSettled(
      roster.map(async ([shard, election]) => this.#options.replica(shard).append(election, 0, undefined, isDormant)),
    )
    return roster.filter((_, index) => answers[index].status === 'rejected').map(([shard]) => shard)
  }

  #rosterOf(beats: readonly Beat[], last: SentRoster | undefined): SentRoster {
    if (last !== undefined && isRosterOf(last.roster, beats)) return last
    const roster: Roster = beats.map(({ shard, election }) => [shard, election])
    return { id: this.#options.newId(), roster, isKnown: false, tick: this.#ticks }
  }

  #send(node: string, sent: SentRoster, beats: readonly Beat[]): void {
    assert(isRosterOf(sent.roster, beats), 'a heartbeat confirms only the elections of its roster')
    const [{ shard, isDormant }] = beats
    const request: HeartbeatRequest = sent.isKnown ? [sent.id] : [sent.id, sent.roster]
    this.#options.call(node, shard, isDormant ? [sent.id, request[1], true] : request).then(
      (refused) => {
        sent.isKnown = refused !== undefined
        for (const beat of beats) beat.onAnswer(refused !== undefined && !refused.includes(beat.shard))
      },
      (error: unknown) => {
        for (const beat of beats) beat.onError(error)
      },
    )
  }
}

function isRosterOf(roster: Roster, beats: readonly Beat[]): boolean {
  const isListed = ({ shard, election }: Beat, index: number): boolean =>
    roster[index][0] === shard && roster[index][1] === election
  return roster.length === beats.length && beats.every(isListed)
}
