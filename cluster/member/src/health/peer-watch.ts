/**
 * The one loop that probes other nodes. It needs no coordinator. Spec: docs/formats/peer-v1.md
 *
 * Twice per election timeout it asks two kinds of peer. A few *neighbours* tell what time they have, how they are doing, and
 * which shards they cannot reach. The *partners*, the workers with which this one shares a shard, need a link that works in
 * both directions, so each reply lists the nodes that its sender cannot call. Partners also get a full-size probe, which
 * detects a path that drops only large packets. It has its own connection, because a lost packet stalls all behind it.
 *
 * Silence is counted in ticks, so that a pause of this process is not blamed on its peers or links.
 */

import { KiB } from '@orbitkv/base'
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
  /** Undefined while the node is starting. */
  readonly vitals?: Vitals | undefined
  /** The partners that it cannot call, and the nodes that have lately answered it in time. */
  readonly uncalled?: readonly string[] | undefined
  readonly heard?: readonly string[] | undefined
}

interface Echo {
  readonly padding: Uint8Array | undefined
  /** The same as `ProbeReply.uncalled`. */
  readonly unreachable: readonly string[]
}

export interface PeerWatchOptions {
  readonly peers: Peers
  readonly clock: Clock
  readonly storeClock: GuardedClock
  readonly tickMs: number
  /** The other nodes, in the order in which they should become neighbours. */
  readonly candidates: () => readonly Peer[]
  readonly partners: () => readonly Peer[]
  readonly unreachable: () => ProbeReply['unreachable']
  readonly vitals: () => Vitals | undefined
}

interface Probe {
  /** The tick at which the oldest unanswered probe was sent. */
  askedAtTick?: number | undefined
  running?: Promise<void> | undefined
}

interface Watched {
  readonly peer: Peer
  readonly small: Probe
  readonly full: Probe
  /** Undefined before the first answer. */
  reply?: ProbeReply
  /** When the probe that brought the reply was sent, on the monotonic clock. */
  repliedToMs?: number
  /** The last tick at which its answer was overdue. */
  lateAtTick?: number
  /** The tick since which the peer has reported that it cannot call this node. */
  accusedAtTick?: number | undefined
}

/** The number of neighbours is limited, so that probing does not cost more in a larger cluster. */
const neighboursMax = 8
/** The padding makes a full-size probe larger than a jumbo frame. */
const padding = new Uint8Array(10 * KiB)
const roundTicks = electionTicks / 2
/** A link that works gets a full-size probe this often. */
const fullRoundTicks = 4 * roundTicks
/** A round waits this long for replies, and a partner's probe that has failed is repeated this often. */
const retryTicks = electionTicks / 4
/** A link counts as cut after this long. A node that is dead or starved was late for the witnesses too in that time. */
const cutTicks = 2 * electionTicks

export class PeerWatch {
  readonly #options: PeerWatchOptions
  /** By node. A neighbour that is also a partner has one entry in both maps, and gets one probe. */
  #neighbours = new Map<string, Watched>()
  /** By `keyOf`. */
  #partners = new Map<string, Watched>()
  /** The clock readings of the running round. */
  #readings: ClockReading[] = []
  #ticks = 0
  /** Whether any probe was overdue at the last check. Only then can a link be cut, or a witness be needed. */
  #hasLatePeer = false
  #round: Promise<void> | undefined

  constructor(options: PeerWatchOptions) {
    const { peers, clock, storeClock, unreachable, vitals } = options
    this.#options = options
    peers.handle('probe', (isBrief: boolean | undefined): ProbeReply => {
      if (storeClock.state !== 'checked') void this.probe()
      return {
        timeMs: clock.now(),
        isConfirmed: storeClock.isConfirmed,
        unreachable: unreachable(),
        vitals: vitals(),
        uncalled: this.uncalled,
        heard: isBrief ? undefined : this.#heard,
      }
    })
    peers.handle('echo', (padding: Uint8Array | undefined): Echo => ({ padding, unreachable: this.uncalled }))
  }

  // ---- neighbours

  /** Whether a neighbour has not answered for an election timeout. */
  isSilent(node: string): boolean {
    return this.#waitedTicks(this.#neighbours.get(node)?.small) >= electionTicks
  }

  /** Whether a node is a neighbour, has answered, and is not silent. */
  answers(node: string): boolean {
    return this.#neighbours.get(node)?.reply !== undefined && !this.isSilent(node)
  }

  /** Whether a node answers, and has left no probe unanswered for a whole round. */
  hasJustAnswered(node: string): boolean {
    return this.answers(node) && this.#waitedTicks(this.#neighbours.get(node)!.small) < roundTicks
  }

  /** Whether the peers whose vitals pass `test` are a majority, counting this node and all peers that answer. */
  holdsForMost(test: (vitals: Vitals, askedAtMs: number) => boolean): boolean {
    const answering = [...this.#neighbours].filter(([node]) => this.answers(node))
    const passing = answering.filter(([, { reply, repliedToMs }]) => reply?.vitals && test(reply.vitals, repliedToMs!))
    return 2 * passing.length > answering.length + 1
  }

  /** Whether this node and the neighbours that are not silent fall short of a majority of that group. */
  get isInMinority(): boolean {
    const silent = [...this.#neighbours.keys()].filter((node) => this.isSilent(node)).length
    return 2 * silent >= this.#neighbours.size + 1
  }

  /** For each neighbour that answers and serves, the shards that it cannot reach. */
  get reports(): Map<string, readonly number[]> {
    const reports = new Map<string, readonly number[]>()
    for (const [node, { reply }] of this.#neighbours) {
      if (reply?.unreachable && !this.isSilent(node)) reports.set(node, reply.unreachable)
    }
    return reports
  }

  /** A text that changes whenever a result of `isSilent`, `answers`, `isInMinority` or `reports` does. */
  get summary(): string {
    let text = ''
    for (const [node, { reply }] of this.#neighbours)
      text += `${node} ${this.isSilent(node)} ${reply && `[${reply.unreachable}]`};`
    return text
  }

  // ---- links

  /** The partners that this worker has failed to call for an election timeout. */
  get uncalled(): string[] {
    if (!this.#hasLatePeer) return []
    return nodesOf(this.#partners.values(), (watched) => this.#unansweredTicks(watched) >= electionTicks)
  }

  get #heard(): string[] {
    return nodesOf(
      this.#all,
      ({ reply, lateAtTick = -cutTicks }) => reply !== undefined && this.#ticks - lateAtTick >= cutTicks,
    )
  }

  /**
   * The partners whose link has failed in either direction for an election timeout, if this node and the remaining ones are
   * not a majority. Otherwise it is empty.
   */
  get missingMajority(): readonly string[] {
    const broken = nodesOf(this.#partners.values(), (watched) => this.#brokenTicks(watched) >= electionTicks)
    return broken.length > 0 && 2 * broken.length > nodesOf(this.#partners.values(), () => true).length ? broken : []
  }

  /** Doubts a link sooner than `missingMajority` does, so that a leader that has just lost its quorum is not elected again. */
  isInDoubt(peer: Peer): boolean {
    const watched = this.#partners.get(keyOf(peer))
    return watched !== undefined && this.#brokenTicks(watched) >= roundTicks
  }

  /** The nodes that do not answer this worker although they answer a third node, the witness. */
  get cutLinks(): { readonly node: string; readonly witness: string }[] {
    if (!this.#hasLatePeer) return []
    const silent = nodesOf(this.#all, ({ small }) => this.#waitedTicks(small) >= cutTicks)
    return silent.flatMap((node) => {
      if (this.#losesLargePackets(node)) return []
      const hears = ({ reply, small }: Watched): boolean =>
        reply?.heard?.includes(node) === true && this.#waitedTicks(small) < retryTicks
      const [witness] = nodesOf(this.#all, hears).filter((other) => other !== node)
      return witness === undefined ? [] : { node, witness }
    })
  }

  /**
   * Whether a partner with a sound link hears a node but cannot call it at full size. Replication then stalls the
   * connection that this worker's small probes share, and the fault is that node's.
   */
  #losesLargePackets(node: string): boolean {
    return [...this.#partners.values()].some((watched) => {
      const { reply } = watched
      if (reply === undefined || this.#unansweredTicks(watched) >= retryTicks) return false
      return reply.heard?.includes(node) && reply.uncalled?.includes(node)
    })
  }

  // ---- probing

  tick(): void {
    const { peers, storeClock, partners } = this.#options
    // Reading the clock often keeps drift from adding up to what looks like a jump.
    storeClock.now()
    const ticks = ++this.#ticks
    for (const { node } of peers.busyPeers) {
      const small = this.#neighbours.get(node!)?.small
      if (small?.askedAtTick !== undefined) small.askedAtTick = ticks
    }
    if (ticks % retryTicks !== 0) return
    for (const watched of this.#all) if (this.#waitedTicks(watched.small) >= retryTicks) watched.lateAtTick = ticks
    this.#hasLatePeer = this.#all.some((watched) => this.#unansweredTicks(watched) >= retryTicks)
    if (ticks % roundTicks === 0) void this.probe()
    const before = this.#partners
    this.#partners = new Map(partners().map((peer) => [keyOf(peer), this.#watchedAt(peer)]))
    // A former partner gets no more full-size probes, so an unanswered one must not count if it becomes a partner again.
    for (const [key, { full }] of before) if (!this.#partners.has(key)) full.askedAtTick = undefined
    for (const watched of this.#partners.values()) {
      const { peer, small, full, accusedAtTick } = watched
      const isAccused = accusedAtTick !== undefined
      if (ticks % roundTicks === 0 || small.askedAtTick !== undefined || isAccused) void this.#ask(watched, small)
      if (ticks % fullRoundTicks === 0 || full.askedAtTick !== undefined) void this.#ask(watched, full)
      if (!peers.isBusy(peer)) continue
      small.askedAtTick &&= ticks
      full.askedAtTick &&= ticks
    }
  }

  /** Asks the neighbours, or joins the running round. It takes at most a quarter of an election timeout, and never fails. */
  probe(): Promise<void> {
    this.#round ??= this.#runRound().finally(() => {
      this.#round = undefined
    })
    return this.#round
  }

  async #runRound(): Promise<void> {
    const { clock, storeClock, tickMs, candidates } = this.#options
    const peers = candidates().slice(0, neighboursMax)
    const readings: ClockReading[] = []
    this.#readings = readings
    this.#neighbours = new Map(peers.map((peer) => [peer.node!, this.#watchedAt(peer)]))
    const neighbours = [...this.#neighbours.values()]
    await waitFor(
      clock,
      neighbours.map((watched) => this.#ask(watched, watched.small)),
      retryTicks * tickMs,
    )
    if (readings.length > 0) storeClock.compare(readings, peers.length)
    else if (peers.length === 0) storeClock.standAlone()
    else storeClock.expectPeers()
  }

  #ask(watched: Watched, probe: Probe): Promise<void> {
    probe.askedAtTick ??= this.#ticks
    probe.running ??= this.#call(watched, probe)
    return probe.running
  }

  async #call(watched: Watched, probe: Probe): Promise<void> {
    const { peers } = this.#options
    try {
      const uncalled = await (probe === watched.full ? this.#callFull(watched) : this.#callSmall(watched))
      probe.askedAtTick = undefined
      if (uncalled?.includes(peers.name.node!)) watched.accusedAtTick ??= this.#ticks
      else if (uncalled !== undefined) watched.accusedAtTick = undefined
    } catch {
      // The probe stays unanswered.
    } finally {
      probe.running = undefined
    }
  }

  async #callSmall(watched: Watched): Promise<ProbeReply['uncalled']> {
    const { peers, clock, storeClock } = this.#options
    const readings = this.#readings
    const sentMs = clock.monotonic()
    const reply = await peers.call<ProbeReply>(watched.peer, 'probe', !this.#hasLatePeer, true)
    const roundTripMs = clock.monotonic() - sentMs
    watched.reply = reply
    watched.repliedToMs = sentMs
    // The reading may be wrong by half the round trip.
    if (this.#neighbours.get(watched.peer.node!) === watched && roundTripMs <= storeClock.offsetMsMax / 2) {
      readings.push({ originMs: reply.timeMs - sentMs - roundTripMs / 2, isConfirmed: reply.isConfirmed })
    }
    return reply.uncalled
  }

  async #callFull({ peer }: Watched): Promise<Echo['unreachable']> {
    return (await this.#options.peers.call<Echo>({ ...peer, lane: 'echo' }, 'echo', padding, true)).unreachable
  }

  #watchedAt(peer: Peer): Watched {
    const key = keyOf(peer)
    const neighbour = this.#neighbours.get(peer.node!)
    if (neighbour !== undefined && keyOf(neighbour.peer) === key) return neighbour
    return this.#partners.get(key) ?? { peer, small: {}, full: {} }
  }

  get #all(): Watched[] {
    return [...this.#neighbours.values(), ...this.#partners.values()]
  }

  #waitedTicks(probe: Probe | undefined): number {
    return this.#ticks - (probe?.askedAtTick ?? this.#ticks)
  }

  #unansweredTicks({ small, full }: Watched): number {
    return Math.max(this.#waitedTicks(small), this.#waitedTicks(full))
  }

  /** A peer's report must persist too, because its first replies after this node restarts still list this node. */
  #brokenTicks(watched: Watched): number {
    return Math.max(this.#unansweredTicks(watched), this.#ticks - (watched.accusedAtTick ?? this.#ticks))
  }
}

function nodesOf(all: Iterable<Watched>, holds: (watched: Watched) => boolean): string[] {
  const nodes: string[] = []
  for (const watched of all) if (holds(watched)) nodes.push(watched.peer.node!)
  return nodes.length > 1 ? [...new Set(nodes)] : nodes
}

function keyOf({ node, host, port }: Peer): string {
  return `${node}@${host}:${port}`
}
