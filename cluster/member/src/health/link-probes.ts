/**
 * Tests the links between this worker and the workers with which it shares a shard. Spec: docs/formats/peer-v1.md
 *
 * A leader needs both directions: it calls its followers to ship the log, and they call it to forward requests. Each
 * side therefore probes the other, and its replies list the nodes that it cannot call. A full-size probe detects a path
 * that drops only large packets. It uses a separate connection, because a lost packet stalls everything behind it.
 *
 * Waits are counted in ticks, so that a pause of this process is not blamed on a link.
 */

import { hasCode, KiB } from '@orbitkv/base'
import { electionTicks } from '@orbitkv/replication'
import type { Peer, Peers } from '@orbitkv/transport'

interface Echo {
  readonly padding: Uint8Array | undefined
  /** The nodes that the callee has failed to call for an election timeout. */
  readonly unreachable: readonly string[]
}

interface Probe {
  /** The tick at which the oldest unanswered probe was sent. */
  askedAtTick?: number | undefined
  isRunning?: boolean
}

interface ProbedLink {
  readonly peer: Peer
  readonly small: Probe
  readonly full: Probe
  /** The tick since which the peer has reported that it cannot call this node. */
  accusedAtTick?: number | undefined
}

const method = 'echo'
/** The padding makes a full-size probe larger than a jumbo frame. */
const padding = new Uint8Array(10 * KiB)
const roundTicks = electionTicks / 2
/** A link that works gets a full-size probe this often. */
const fullRoundTicks = 4 * roundTicks
/** A probe that has failed is repeated this often. */
const retryTicks = electionTicks / 4

export class LinkProbes {
  readonly #peers: Peers
  readonly #partners: () => readonly Peer[]
  #links = new Map<string, ProbedLink>()
  #ticks = 0

  constructor(peers: Peers, partners: () => readonly Peer[]) {
    this.#peers = peers
    this.#partners = partners
    peers.handle(method, (padding: Uint8Array | undefined): Echo => ({ padding, unreachable: this.unreachable }))
  }

  /** The nodes that this worker has failed to call for an election timeout. */
  get unreachable(): string[] {
    return this.#nodesWhere((link) => this.#unansweredTicks(link) >= electionTicks)
  }

  /** All probed nodes, and those whose link has failed in either direction for an election timeout. */
  get census(): { readonly nodes: readonly string[]; readonly broken: readonly string[] } {
    return {
      nodes: this.#nodesWhere(() => true),
      broken: this.#nodesWhere((link) => this.#brokenTicks(link) >= electionTicks),
    }
  }

  /** Doubts a link sooner than `census` does, so that a leader that has just lost its quorum is not elected again. */
  isInDoubt(peer: Peer): boolean {
    const link = this.#links.get(keyOf(peer))
    return link !== undefined && this.#brokenTicks(link) >= roundTicks
  }

  tick(): void {
    const ticks = ++this.#ticks
    if (ticks % retryTicks !== 0) return
    const linkTo = (peer: Peer): ProbedLink => this.#links.get(keyOf(peer)) ?? { peer, small: {}, full: {} }
    this.#links = new Map(this.#partners().map((peer) => [keyOf(peer), linkTo(peer)]))
    for (const link of this.#links.values()) {
      const { peer, small, full, accusedAtTick } = link
      if (ticks % roundTicks === 0 || (small.askedAtTick ?? accusedAtTick) !== undefined) void this.#ask(link, small)
      if (ticks % fullRoundTicks === 0 || full.askedAtTick !== undefined) void this.#ask(link, full)
      if (!this.#peers.isBusy(peer)) continue
      small.askedAtTick &&= ticks
      full.askedAtTick &&= ticks
    }
  }

  async #ask(link: ProbedLink, probe: Probe): Promise<void> {
    if (probe.isRunning) return
    probe.isRunning = true
    probe.askedAtTick ??= this.#ticks
    try {
      const isFull = probe === link.full
      const peer = isFull ? { ...link.peer, lane: method } : link.peer
      const { unreachable } = await this.#peers.call<Echo>(peer, method, isFull ? padding : undefined)
      probe.askedAtTick = undefined
      link.accusedAtTick = unreachable.includes(this.#peers.name.node!)
        ? (link.accusedAtTick ?? this.#ticks)
        : undefined
    } catch (error) {
      // An older node has no such method, but it has received the whole probe.
      if (hasCode(error, 'peer.no_such_method')) probe.askedAtTick = link.accusedAtTick = undefined
    } finally {
      probe.isRunning = false
    }
  }

  #unansweredTicks({ small, full }: ProbedLink): number {
    return this.#ticks - Math.min(small.askedAtTick ?? this.#ticks, full.askedAtTick ?? this.#ticks)
  }

  /** A peer's report must persist too, because its first replies after this node restarts still list this node. */
  #brokenTicks(link: ProbedLink): number {
    return Math.max(this.#unansweredTicks(link), this.#ticks - (link.accusedAtTick ?? this.#ticks))
  }

  #nodesWhere(holds: (link: ProbedLink) => boolean): string[] {
    return [...new Set([...this.#links.values()].filter(holds).map(({ peer }) => peer.node!))]
  }
}

function keyOf({ node, host, port }: Peer): string {
  return `${node}@${host}:${port}`
}
