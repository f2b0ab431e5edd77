/**
 * The pub/sub registry: maps channels and patterns to their subscribers.
 *
 * Invariant: a subscription is recorded both in the session's sets and in this registry, or in neither.
 */

import { compileGlob, type Glob } from '@orbitkv/bytes'
import type { Session } from './session.ts'

/** A session's subscriptions. Names are latin1 strings, so that distinct byte sequences stay distinct. */
export interface Subscriptions {
  readonly channels: Set<string>
  readonly patterns: Set<string>
  /** Shard channels (SSUBSCRIBE) have their own namespace and no patterns. */
  readonly shardChannels: Set<string>
}

export const subscriptionKinds = ['channels', 'patterns', 'shardChannels'] as const
export type SubscriptionKind = keyof Subscriptions
type OnChange = (session: Session, kind: SubscriptionKind, name: string) => void

export interface RemoteSubscribers extends Pick<Channels, 'namesOf' | 'countOf'> {
  /** Counts the subscriptions to a channel and to the patterns that match it. */
  receiverCount(channel: string): number
}

interface Pattern {
  readonly glob: Glob
  readonly sessions: Set<Session>
}

/** A recipient of a message. `pattern` is set if the channel matched a pattern subscription. */
export interface Receiver {
  readonly session: Session
  readonly pattern: string | undefined
}

/** Subscribers by channel name. */
type Listeners = Map<string, Set<Session>>

export class Channels {
  readonly #channels: Listeners = new Map()
  readonly #shardChannels: Listeners = new Map()
  readonly #patterns = new Map<string, Pattern>()
  readonly #changed: OnChange

  constructor(changed: OnChange) {
    this.#changed = changed
  }

  subscribe(session: Session, channel: string): void {
    subscriptionsOf(session).channels.add(channel)
    listen(this.#channels, channel, session)
    this.#changed(session, 'channels', channel)
  }

  unsubscribe(session: Session, channel: string): void {
    session.subscriptions?.channels.delete(channel)
    unlisten(this.#channels, channel, session)
    this.#changed(session, 'channels', channel)
    dropIfNone(session)
  }

  subscribeShard(session: Session, channel: string): void {
    subscriptionsOf(session).shardChannels.add(channel)
    listen(this.#shardChannels, channel, session)
    this.#changed(session, 'shardChannels', channel)
  }

  unsubscribeShard(session: Session, channel: string): void {
    session.subscriptions?.shardChannels.delete(channel)
    unlisten(this.#shardChannels, channel, session)
    this.#changed(session, 'shardChannels', channel)
    dropIfNone(session)
  }

  subscribePattern(session: Session, pattern: string): void {
    subscriptionsOf(session).patterns.add(pattern)
    const known = this.#patterns.get(pattern)
    if (known !== undefined) known.sessions.add(session)
    else {
      this.#patterns.set(pattern, {
        glob: compileGlob(Buffer.from(pattern, 'latin1')),
        sessions: new Set([session]),
      })
    }
    this.#changed(session, 'patterns', pattern)
  }

  unsubscribePattern(session: Session, pattern: string): void {
    session.subscriptions?.patterns.delete(pattern)
    const known = this.#patterns.get(pattern)
    known?.sessions.delete(session)
    if (known?.sessions.size === 0) this.#patterns.delete(pattern)
    this.#changed(session, 'patterns', pattern)
    dropIfNone(session)
  }

  /** Removes all of a session's subscriptions. */
  forget(session: Session): void {
    const { subscriptions } = session
    if (subscriptions === undefined) return
    for (const channel of [...subscriptions.channels]) this.unsubscribe(session, channel)
    for (const channel of [...subscriptions.shardChannels]) this.unsubscribeShard(session, channel)
    for (const pattern of [...subscriptions.patterns]) this.unsubscribePattern(session, pattern)
  }

  receivers(channel: string): Receiver[] {
    const found: Receiver[] = []
    for (const session of this.#channels.get(channel) ?? []) found.push({ session, pattern: undefined })
    if (this.#patterns.size === 0) return found
    const bytes = Buffer.from(channel, 'latin1')
    for (const [pattern, { glob, sessions }] of this.#patterns) {
      if (!glob.matches(bytes, 0, bytes.length)) continue
      for (const session of sessions) found.push({ session, pattern })
    }
    return found
  }

  shardReceivers(channel: string): Receiver[] {
    return Array.from(this.#shardChannels.get(channel) ?? [], (session) => ({ session, pattern: undefined }))
  }

  countOf(kind: SubscriptionKind, name: string): number {
    if (kind === 'patterns') return this.#patterns.get(name)?.sessions.size ?? 0
    return (kind === 'channels' ? this.#channels : this.#shardChannels).get(name)?.size ?? 0
  }

  namesOf(kind: SubscriptionKind): Iterable<string> {
    return { channels: this.#channels, patterns: this.#patterns, shardChannels: this.#shardChannels }[kind].keys()
  }

  get count(): number {
    return this.#channels.size
  }

  get shardCount(): number {
    return this.#shardChannels.size
  }

  get patternCount(): number {
    return this.#patterns.size
  }
}

/** Returns the subscription count that is the last element of the replies to SUBSCRIBE and related commands. */
export function subscriptionCount({ subscriptions }: Session): number {
  return subscriptions === undefined ? 0 : subscriptions.channels.size + subscriptions.patterns.size
}

function listen(listeners: Listeners, channel: string, session: Session): void {
  const sessions = listeners.get(channel)
  if (sessions === undefined) listeners.set(channel, new Set([session]))
  else sessions.add(session)
}

function unlisten(listeners: Listeners, channel: string, session: Session): void {
  const sessions = listeners.get(channel)
  sessions?.delete(session)
  if (sessions?.size === 0) listeners.delete(channel)
}

function subscriptionsOf(session: Session): Subscriptions {
  session.subscriptions ??= { channels: new Set(), patterns: new Set(), shardChannels: new Set() }
  return session.subscriptions
}

function dropIfNone(session: Session): void {
  const { subscriptions } = session
  if (subscriptions === undefined || subscriptionCount(session) > 0 || subscriptions.shardChannels.size > 0) return
  session.subscriptions = undefined
}
