/**
 * Keyspace notifications: pub/sub messages that report which keys changed and how.
 *
 * A command's events are derived from the keys it wrote (recording-owner.ts) and its name (events.ts). Expiry and
 * eviction events come from a store watch. Like replies, both kinds are held until their changes have committed.
 *
 * Invariants: while no event class is enabled, nothing is recorded and each command pays for one comparison. Events of a
 * failed command or an unwritten transaction are never sent.
 */

import { slotOf } from '@orbitkv/routing'
import type { Clock, Log } from '@orbitkv/runtime'
import type { Owner, WatchEvent } from '@orbitkv/store'
import { usesOf } from '../access/key-uses.ts'
import { redisKeyspace } from '../collections/keyspaces.ts'
import type { Call, Command } from '../core/command.ts'
import type { Databases } from '../core/databases.ts'
import { deliverNow, notified } from '../core/messages.ts'
import { isLeftOver } from '../core/shard.ts'
import type { ServerView } from '../core/view.ts'
import { type EventClass, readClasses, writeClasses, wrongClass } from '../protocol/event-classes.ts'
import { DatabaseWatches, type OpenWatcher } from './database-watches.ts'
import { eventsOf } from './events.ts'
import { type RecordedChange, RecordingOwner } from './recording-owner.ts'

export interface NotificationsOptions {
  readonly server: ServerView
  readonly databases: Databases
  readonly clock: Clock
  readonly log: Log
  /** Opens a store watch. If undefined, expiry and eviction are not reported. */
  readonly watch: OpenWatcher | undefined
  /** Runs work outside a command, in the current turn of the command loop or in a new one. */
  readonly inTurn: (run: () => void) => void
}

/** A write to the default keyspace that was made through another protocol, such as HTTP. */
export interface ExternalKeyEvent {
  readonly name: 'set' | 'del' | 'expire'
  readonly key: Uint8Array
}

export interface Notification {
  readonly database: number
  readonly kind: EventClass
  readonly name: string
  readonly key: Uint8Array
}

export class Notifications {
  /** Whether any event is enabled. */
  isOn = false
  #classes: ReadonlySet<string> = new Set()
  readonly #options: NotificationsOptions
  /** The keys written by the current command. */
  #recorded: RecordedChange[] = []
  /** The events that the current command reported explicitly. */
  #explicit: Notification[] = []
  /** The events of the commands of the running transaction. */
  #waiting: Notification[] = []
  #missesBefore = 0
  readonly #watches: DatabaseWatches

  constructor(options: NotificationsOptions) {
    this.#options = options
    this.#watches = new DatabaseWatches({
      ...options,
      changed: (storageIndex, events) => this.#publishRemovals(storageIndex, events),
      lost: (error) => options.log('warn', 'some expiry and eviction notifications were lost', error),
    })
  }

  /** The enabled classes, in the syntax of `notify-keyspace-events`. */
  get classes(): string {
    return writeClasses(this.#classes)
  }

  /** Validates a new setting. Returns a function that applies it, or an error message. */
  change(text: string): (() => void) | string {
    const classes = readClasses(text)
    return classes === undefined ? wrongClass : () => this.#use(classes)
  }

  #use(classes: ReadonlySet<string>): void {
    const { databases } = this.#options
    this.#classes = classes
    this.isOn = (classes.has('K') || classes.has('E')) && classes.size > 1
    databases.observer = this.isOn
      ? (base: Owner) => new RecordingOwner(base, (change) => this.#recorded.push(change))
      : undefined
    this.#watch()
  }

  stop(): void {
    this.#watches.close()
  }

  announce(events: readonly ExternalKeyEvent[]): void {
    if (!this.isOn) return
    const { clock, databases, inTurn } = this.#options
    const database = databases.databaseAt(0)
    const tell = (): void => {
      for (const { name, key } of events) {
        const kind = name === 'set' ? '$' : 'g'
        if (this.#classes.has(kind)) this.#publish({ database, kind, name, key })
      }
    }
    // Publish from a timer, because this is called when a commit completes, which may be in the middle of a command.
    clock.after(0, () => inTurn(tell))
  }

  // ---- command events

  began(call: Call): void {
    this.#missesBefore = call.server.stats.keyspaceMisses
  }

  /** Adds an event that cannot be derived from the command's name and writes. It is sent after the derived events. */
  addEvent({ session }: Call, kind: EventClass, name: string, key: Uint8Array): void {
    if (this.isOn) this.#explicit.push({ database: session.database, kind, name, key })
  }

  /** Called when a command succeeds. Its events are sent after its reply. */
  ended(command: Command, call: Call): void {
    const recorded = this.#recorded
    if (recorded.length > 0) {
      this.#recorded = []
      for (const { kind, name, change } of eventsOf(command, call, recorded)) {
        this.#add(this.#options.databases.databaseAt(change.storageIndex), kind, name, change.key)
      }
    }
    for (const { database, kind, name, key } of this.#explicit.splice(0)) this.#add(database, kind, name, key)
    if (this.#classes.has('m') && call.server.stats.keyspaceMisses > this.#missesBefore) this.#addMisses(command, call)
    if (!call.isInTransaction) this.committed()
  }

  /**
   * Schedules the waiting events to be sent. Call it once the commands that caused them have been written to the store.
   */
  committed(waiting: readonly Notification[] = this.take()): void {
    if (waiting.length === 0) return
    this.#options.server.later(() => {
      for (const message of waiting) this.#publish(message)
    })
  }

  /** Removes the waiting events. A blocked client may be served before they are sent, and its miss must not discard them. */
  take(): Notification[] {
    return this.#waiting.splice(0)
  }

  /** Discards the events of a failed command, or of all commands of a failed transaction. */
  failed(call: Call): void {
    this.#recorded = []
    this.#explicit = []
    if (!call.isInTransaction) this.#waiting = []
  }

  #addMisses(command: Command, call: Call): void {
    for (const { bytes, start, end } of usesOf(command, call.arguments).keys) {
      if (call.owner.get(redisKeyspace, bytes, start, end) !== undefined) continue
      this.#add(call.session.database, 'm', 'keymiss', bytes.slice(start, end))
    }
  }

  #add(database: number, kind: EventClass, name: string, key: Uint8Array): void {
    if (this.#classes.has(kind)) this.#waiting.push({ database, kind, name, key })
  }

  #publish({ database, name, key }: Notification): void {
    const { server } = this.#options
    const keyText = Buffer.from(key).toString('latin1')
    const about: [letter: string, channel: string, message: Uint8Array][] = [
      ['K', `__keyspace@${database}__:${keyText}`, Buffer.from(name)],
      ['E', `__keyevent@${database}__:${name}`, key],
    ]
    const slot = slotOf(key, 0, key.length)
    for (const [letter, channel, message] of about) {
      if (!this.#classes.has(letter)) continue
      const receivers = server.ordersMessages ? [] : notified(server, channel, slot)
      if (receivers.length > 0) deliverNow(server, receivers, { kind: 'message', channel, message })
      server.sendToOtherWorkers({ kind: 'message', channel, message, slot })
    }
  }

  // ---- expiry and eviction events

  #watch(): void {
    const isWanted = this.isOn && (this.#classes.has('x') || this.#classes.has('e'))
    if (isWanted) this.#watches.open()
    else this.#watches.close()
  }

  #publishRemovals(storageIndex: number, events: readonly WatchEvent[]): void {
    const database = this.#options.databases.databaseAt(storageIndex)
    for (const event of events) {
      if (event.kind !== 'expire' && event.kind !== 'evict') continue
      if (isLeftOver(this.#options.server.shard, event.key, 0, event.key.length)) continue
      const isExpiry = event.kind === 'expire'
      const kind = isExpiry ? 'x' : 'e'
      const name = isExpiry ? 'expired' : 'evicted'
      if (this.#classes.has(kind)) this.#publish({ database, kind, name, key: event.key })
    }
  }
}
