/**
 * The subscriber counts of the other servers, for scripts and transactions, which cannot wait to ask. A server sends all its
 * counts on a new lane, and then each change. They hold until that lane closes, falls silent or is replaced.
 */

import { compileGlob, type Glob } from '@orbitkv/bytes'
import { every, type Timer } from '@orbitkv/runtime'
import { isOn } from '../config.ts'
import { type Channels, type RemoteSubscribers, type SubscriptionKind, subscriptionKinds } from '../core/channels.ts'
import type { Session } from '../core/session.ts'
import { laneCommand } from './lane-command.ts'
import type { Lanes, LanesOptions } from './lanes.ts'
import { Relays } from './relays.ts'
import type { Words } from './shard-messages.ts'

const beatMs = 1000
const silentBeatsMax = 5

interface Peer extends Record<SubscriptionKind, Map<string, { readonly count: number; glob?: Glob }>> {
  readonly lane: Session
  silentBeats: number
}

export class SubscriberCounts implements RemoteSubscribers {
  readonly #options: LanesOptions
  readonly #channels: Channels
  readonly #relays: Relays
  readonly #peers = new Map<string, Peer>()
  /** Once set, changes are sent even if the setting is turned off, so that no server keeps an outdated count. */
  #hasSent = false
  #timer: Timer | undefined

  constructor(options: LanesOptions, lanes: Lanes, channels: Channels) {
    this.#options = options
    this.#channels = channels
    this.#relays = new Relays(lanes, options.clock, () =>
      subscriptionKinds.flatMap((kind) => Array.from(channels.namesOf(kind), (name) => this.#wordsOf(kind, name))),
    )
  }

  get isOn(): boolean {
    return isOn(this.#options.limits, 'scopeByPort')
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
    for (const peer of placement.isCluster ? this.#peers.values() : []) {
      const hasCounts = subscriptionKinds.some((kind) => peer[kind].size > 0)
      if (hasCounts && ++peer.silentBeats > silentBeatsMax) peer.lane.disconnect()
    }
  }

  stop(): void {
    this.#timer?.cancel()
  }

  /** Sends one of this server's counts. Resolves once the others have it, or are late. */
  announce(kind: SubscriptionKind, name: string): Promise<void> | undefined {
    this.#hasSent ||= this.isOn
    if (!this.#hasSent) return undefined
    return this.#relays.taken(this.#relays.send(this.#options.placement.peers(), this.#wordsOf(kind, name)))
  }

  record(lane: Session, server: string, kind: SubscriptionKind, name: string, count: number): void {
    if (lane.id > (this.#peers.get(server)?.lane.id ?? 0))
      this.#peers.set(server, {
        lane,
        silentBeats: 0,
        channels: new Map(),
        patterns: new Map(),
        shardChannels: new Map(),
      })
    const peer = this.#peers.get(server)!
    if (peer.lane !== lane) return
    peer.silentBeats = 0
    if (count > 0) peer[kind].set(name, { count })
    else peer[kind].delete(name)
  }

  forget(lane: Session): void {
    for (const [server, peer] of this.#peers) if (peer.lane === lane) this.#peers.delete(server)
  }

  namesOf(kind: SubscriptionKind): string[] {
    return [...this.#peers.values()].flatMap((peer) => [...peer[kind].keys()])
  }

  countOf(kind: SubscriptionKind, name: string): number {
    return [...this.#peers.values()].reduce((sum, peer) => sum + (peer[kind].get(name)?.count ?? 0), 0)
  }

  receiverCount(channel: string): number {
    const bytes = Buffer.from(channel, 'latin1')
    let sum = this.countOf('channels', channel)
    for (const { patterns } of this.#peers.values()) {
      for (const [pattern, entry] of patterns) {
        entry.glob ??= compileGlob(Buffer.from(pattern, 'latin1'))
        if (entry.glob.matches(bytes, 0, bytes.length)) sum += entry.count
      }
    }
    return sum
  }

  #wordsOf(kind: SubscriptionKind, name: string): Words {
    const { self } = this.#options.placement.map()
    return [laneCommand, 'SUBSCRIBERS', self, kind, name, String(this.#channels.countOf(kind, name))]
  }
}
