/**
 * Probes a few other nodes, twice per election timeout, to learn who answers, what time they have, how they are doing,
 * and which shards they cannot reach. It needs no coordinator. Spec: docs/formats/peer-v1.md
 *
 * Silence is counted in ticks, so that a pause of this process is not blamed on its peers.
 */

import { hasCode } from '@orbitkv/base'
import { electionTicks } from '@orbitkv/replication'
import type { Clock } from '@orbitkv/runtime'
import type { Peer, Peers } from '@orbitkv/transport'
import { waitFor } from '../election.ts'
import type { ClockReading, GuardedClock } from '../guarded-clock.ts'

/** What a node reports about itself, so that peers can tell their own trouble from trouble that all nodes share. */
export interface Vitals {
  /** How long its test syncs take. */
  readonly syncMs: number
  /** The time since the start of its last test sync that succeeded. */
  readonly syncAgeMs: number
  /** The time since it started or last had any trouble. */
  readonly calmMs: number
}

export interface ProbeReply {
  /** The time on the node's system clock. */
  readonly timeMs: number
  readonly isConfirmed: boolean
  /** The shards that the node cannot reach. Undefined while it is starting. */
  readonly unreachable: readonly number[] | undefined
  /** Undefined while the node is starting, and from a release that has no vitals. */
  readonly vitals?: Vitals | undefined
}

export interface PeerWatchOptions {
  readonly peers: Peers
  readonly clock: Clock
  readonly storeClock: GuardedClock
  readonly tickMs: number
  /** The other nodes, in the order in which they should be asked. */
  readonly candidates: () => readonly Peer[]
  readonly unreachable: () => ProbeReply['unreachable']
  readonly vitals: () => Vitals | undefined
}

interface Watched {
  /** Undefined before the first answer. A node of cluster version 1 answers that it has no such method. */
  reply?: ProbeReply | 'unsupported'
  /** When the probe that brought the reply was sent, on the monotonic clock. */
  repliedToMs?: number
  /** When the first probe since its last answer was sent. */
  askedAtTick?: number | undefined
  probe?: Promise<void> | undefined
}

const method = 'probe'
/** The number of watched peers is limited, so that probing does not cost more in a larger cluster. */
const watchedMax = 8
const roundTicks = electionTicks / 2
const replyTicksMax = electionTicks / 4

export class PeerWatch {
  readonly #options: PeerWatchOptions
  #watched = new Map<string, Watched>()
  #ticks = 0
  #round: Promise<void> | undefined

  constructor(options: PeerWatchOptions) {
    const { peers, clock, storeClock, unreachable, vitals } = options
    this.#options = options
    peers.handle(method, (): ProbeReply => {
      if (storeClock.state !== 'checked') void this.probe()
      return { timeMs: clock.now(), isConfirmed: storeClock.isConfirmed, unreachable: unreachable(), vitals: vitals() }
    })
  }

  /** Whether a watched node has not answered for an election timeout. */
  isSilent(node: string): boolean {
    return this.#ticks - (this.#watched.get(node)?.askedAtTick ?? this.#ticks) >= electionTicks
  }

  /** Whether a node is watched, has answered, and is not silent. */
  answers(node: string): boolean {
    return this.#watched.get(node)?.reply !== undefined && !this.isSilent(node)
  }

  /** Whether a node answers, and has left no probe unanswered for a whole round. */
  hasJustAnswered(node: string): boolean {
    return this.answers(node) && this.#ticks - (this.#watched.get(node)!.askedAtTick ?? this.#ticks) < roundTicks
  }

  /** Whether the peers whose vitals pass `test` are a majority, counting this node and all peers that answer. */
  holdsForMost(test: (vitals: Vitals, askedAtMs: number) => boolean): boolean {
    const answering = [...this.#watched].filter(([node]) => this.answers(node))
    const passing = answering.filter(
      ([, { reply, repliedToMs }]) => typeof reply === 'object' && reply.vitals && test(reply.vitals, repliedToMs!),
    )
    return 2 * passing.length > answering.length + 1
  }

  /** Whether this node and the watched nodes that are not silent fall short of a majority of that group. */
  get isInMinority(): boolean {
    const silent = [...this.#watched.keys()].filter((node) => this.isSilent(node)).length
    return 2 * silent >= this.#watched.size + 1
  }

  /** For each node that answers and serves, the shards that it cannot reach. */
  get reports(): Map<string, readonly number[]> {
    const reports = new Map<string, readonly number[]>()
    for (const [node, { reply }] of this.#watched) {
      if (typeof reply === 'object' && reply.unreachable && !this.isSilent(node)) reports.set(node, reply.unreachable)
    }
    return reports
  }

  tick(): void {
    // Reading the clock often keeps drift from adding up to what looks like a jump.
    this.#options.storeClock.now()
    for (const { node } of this.#options.peers.busyPeers) {
      const watched = this.#watched.get(node!)
      if (watched?.askedAtTick !== undefined) watched.askedAtTick = this.#ticks
    }
    if (++this.#ticks % roundTicks === 0) void this.probe()
  }

  /** Runs a round, or joins the running one. It takes at most a quarter of an election timeout, and never fails. */
  probe(): Promise<void> {
    this.#round ??= this.#runRound().finally(() => {
      this.#round = undefined
    })
    return this.#round
  }

  async #runRound(): Promise<void> {
    const { clock, storeClock, tickMs, candidates } = this.#options
    const peers = candidates().slice(0, watchedMax)
    const readings: ClockReading[] = []
    this.#watched = new Map(peers.map(({ node }) => [node!, this.#watched.get(node!) ?? {}]))
    const probes = peers.map((peer) => {
      const watched = this.#watched.get(peer.node!)!
      watched.askedAtTick ??= this.#ticks
      watched.probe ??= this.#ask(peer, watched, readings)
      return watched.probe
    })
    await waitFor(clock, probes, replyTicksMax * tickMs)
    const hasOldPeer = [...this.#watched.values()].some(({ reply }) => reply === 'unsupported')
    if (readings.length > 0) storeClock.compare(readings, peers.length)
    else if (peers.length === 0 || hasOldPeer) storeClock.standAlone(peers.length > 0)
    else storeClock.expectPeers()
  }

  async #ask(peer: Peer, watched: Watched, readings: ClockReading[]): Promise<void> {
    const { peers, clock, storeClock } = this.#options
    const sentMs = clock.monotonic()
    try {
      const reply = await peers.call<ProbeReply>(peer, method)
      const roundTripMs = clock.monotonic() - sentMs
      watched.reply = reply
      watched.repliedToMs = sentMs
      watched.askedAtTick = undefined
      // The reading may be wrong by half the round trip.
      if (roundTripMs > storeClock.offsetMsMax / 2) return
      readings.push({ originMs: reply.timeMs - sentMs - roundTripMs / 2, isConfirmed: reply.isConfirmed })
    } catch (error) {
      if (!hasCode(error, 'peer.no_such_method')) return
      watched.reply = 'unsupported'
      watched.askedAtTick = undefined
    } finally {
      watched.probe = undefined
    }
  }
}
