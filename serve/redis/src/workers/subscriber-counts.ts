/**
 * The subscriber counts of the other servers, for PUBLISH, scripts and transactions, which cannot wait to ask. A server sends all its
 * counts on a new lane, and then each change. They hold until that lane closes, falls silent or is replaced.
 */

import { compileGlob, type Glob } from '@orbitkv/bytes'
import { every, type Timer } from '@orbitkv/runtime'
import { type Channels, type RemoteSubscribers, type SubscriptionKind, subscriptionKinds } from '../core/channels.ts'
import type { Monitors } from '../core/monitors.ts'
import type { Session } from '../core/session.ts'
import { laneCommand } from './lane-command.ts'
import type { Lanes, LanesOptions } from './lanes.ts'
import { Relays } from './relays.ts'
import type { Words } from './shard-messages.ts'

const beatMs = 1000
const silentBeatsMax = 5

/** Monitors are counted like the subscribers of a channel without a name. */
export const countedKinds = [...subscriptionKinds, 'monitors'] as const
export type CountedKind = (typeof countedKinds)[number]

interface Peer extends Record<CountedKind, Map<string, { readonly count: number; glob?: Glob }>> {
  readonly lane: Session
  silentBeats: number
}

export class SubscriberCounts implements RemoteSubscribers {
  readonly #options: LanesOptions
  readonly #channels: Channels
  readonly #monitors: Monitors
  readonly #relays: Relays
  readonly #peers = new Map<string, Peer>()
  #timer: Timer | undefined

  constructor(options: LanesOptions, lanes: Lanes, channels: Channels, monitors: Monitors) {
    this.#options = options
    this.#channels = channels
    this.#monitors = monitors
    this.#relays = new Relays(lanes, options.clock, () =>
      subscriptionKinds.flatMap((kind) => Array.from(channels.namesOf(kind), (name) => this.#wordsOf(kind, name))),
    )
  }

  /** Starts the heartbeat, which also reaches the servers that have joined or restarted. */
  start(): void {
    this.#timer = every(this.#options.clock, beatMs, () => this.#beat())
    this.#beat()
  }

  #beat(): void {
    const { placement } = this.#options
    const { count, patternCount, shardCount } = this.#channels
    if (count + patternCount + shardCount > 0) void this.announce('channels', '')
    if (this.#monitors.countForAll > 0) void this.announce('monitors', '')
    for (const peer of placement.isCluster ? this.#peers.values() : []) {
      const hasCounts = countedKinds.some((kind) => peer[kind].size > 0)
      if (hasCounts && ++peer.silentBeats > silentBeatsMax) peer.lane.disconnect()
    }
  }

  stop(): void {
    this.#timer?.cancel()
  }

  /** Sends one of this server's counts. Resolves once the others have it, or are late. */
  announce(kind: CountedKind, name: string): Promise<void> | undefined {
    return this.#relays.taken(this.#relays.send(this.#options.placement.peers(), this.#wordsOf(kind, name)))
  }

  record(lane: Session, server: string, kind: CountedKind, name: string, count: number): void {
    if (lane.id > (this.#peers.get(server)?.lane.id ?? 0))
      this.#peers.set(server, {
        lane,
        silentBeats: 0,
        channels: new Map(),
        patterns: new Map(),
        shardChannels: new Map(),
        monitors: new Map(),
      })
    const peer = this.#peers.get(server)!
    if (peer.lane !== lane) return
    peer.silentBeats = 0
    if (count > 0) peer[kind].set(name, { count })
    else peer[kind].delete(name)
    this.#monitors.setElsewhere(server, peer.monitors.size > 0)
  }

  forget(lane: Session): void {
    for (const [server, peer] of this.#peers) {
      if (peer.lane !== lane) continue
      this.#peers.delete(server)
      this.#monitors.setElsewhere(server, false)
    }
  }

  namesOf(kind: SubscriptionKind): string[] {
    return [...this.#peers.values()].flatMap((peer) => [...peer[kind].keys()])
  }

  countOf(kind: SubscriptionKind, name: string, peers: readonly Peer[] = [...this.#peers.values()]): number {
    return peers.reduce((sum, peer) => sum + (peer[kind].get(name)?.count ?? 0), 0)
  }

  receiverCount(channel: string, peers: readonly Peer[] = [...this.#peers.values()]): number {
    const bytes = Buffer.from(channel, 'latin1')
    let sum = this.countOf('channels', channel, peers)
    for (const { patterns } of peers) {
      for (const [pattern, entry] of patterns) {
        entry.glob ??= compileGlob(Buffer.from(pattern, 'latin1'))
        if (entry.glob.matches(bytes, 0, bytes.length)) sum += entry.count
      }
    }
    return sum
  }

  /** The receivers of a PUBLISH or SPUBLISH outside this process. */
  countOnOtherNodes(command: string, channel: string): number {
    const { placement } = this.#options
    const peers = [...this.#peers].flatMap(([id, peer]) =>
      placement.workers.includes(placement.targetOf(id)) ? [] : peer,
    )
    return command === 'publish' ? this.receiverCount(channel, peers) : this.countOf('shardChannels', channel, peers)
  }

  #wordsOf(kind: CountedKind, name: string): Words {
    const { self } = this.#options.placement.map()
    const count = kind === 'monitors' ? this.#monitors.countForAll : this.#channels.countOf(kind, name)
    return [laneCommand, 'SUBSCRIBERS', self, kind, name, String(count)]
  }
}
