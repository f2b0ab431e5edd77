/**
 * CLIENT TRACKING: sends invalidation messages to clients that cache what they read.
 *
 * In the default mode, a client that reads a key is added to a table (tracked-keys.ts) and notified once, when the key next
 * changes. BCAST clients are notified of every matching change and are not in the table. Changes come from store watches, so
 * all causes are covered: commands, expiry, eviction and writes by the embedding process. A watch reports a change only after
 * its reply has left, so the keys that a tracking client writes are invalidated earlier, together with that reply.
 *
 * Invariant: a client that has read a value is notified of any later change. When databases are flushed or swapped, or a
 * watch is lost, clients are told that any key may have changed. When the table is full, its oldest keys are invalidated.
 * Spurious invalidations are harmless.
 */

import type { Clock } from '@orbitkv/runtime'
import type { Owner, WatchEvent } from '@orbitkv/store'
import { Uses, usesOf } from '../access/key-uses.ts'
import type { RedisLimits } from '../config.ts'
import type { Call, Command } from '../core/command.ts'
import type { Databases } from '../core/databases.ts'
import type { Session, TrackingMode, TrackingState } from '../core/session.ts'
import { nameOf } from '../core/transaction.ts'
import type { ServerView } from '../core/view.ts'
import { CommandError } from '../protocol/command-error.ts'
import type { Reply } from '../protocol/reply.ts'
import { DatabaseWatches, type OpenWatcher } from './database-watches.ts'
import { TrackedKeys } from './tracked-keys.ts'

export interface TrackingOptions {
  readonly server: ServerView
  readonly databases: Databases
  readonly owner: Owner
  readonly clock: Clock
  readonly limits: RedisLimits
  readonly watch: OpenWatcher | undefined
  /** Whether other shards also hold keys. Reads on those shards are not visible here. */
  readonly isSharded: boolean
  /** Runs work outside a command, in the current turn of the command loop or in a new one. */
  readonly inTurn: (run: () => void) => void
}

interface Change {
  readonly name: string
  /** Undefined if the change was not made by a command. */
  readonly revision: number | undefined
}

/**
 * The number of revisions whose writer is remembered for NOLOOP. Beyond that, a client is also notified of its own
 * changes.
 */
const ownRevisionsMax = 100_000
/** Beyond this many changes, BCAST clients may be notified twice. */
const announcedMax = 10_000
/** The channel on which a RESP2 client receives redirected invalidations. */
const channel = '__redis__:invalidate'

export class Tracking {
  readonly #options: TrackingOptions
  readonly #clients = new Set<Session>()
  readonly #read = new TrackedKeys()
  /** BCAST clients by prefix. */
  readonly #broadcasts = new Map<string, Set<Session>>()
  /** Maps each revision written solely by a NOLOOP client to that client's ID. */
  readonly #ownRevisions = new Map<number, number>()
  /** The changes, as `REVISION:NAME`, that BCAST clients have been sent and no watch has reported yet. */
  readonly #announced = new Set<string>()
  #revisionBefore = 0
  readonly #watches: DatabaseWatches
  readonly #uses = new Uses()

  constructor(options: TrackingOptions) {
    this.#options = options
    this.#watches = new DatabaseWatches({
      ...options,
      changed: (storageIndex, events) => this.#changed(storageIndex, events),
      lost: () => this.#invalidateAll(),
    })
  }

  /** The tracking statistics that INFO reports. */
  get counts(): { clients: number; keys: number; items: number; prefixes: number } {
    const { keys, clients: items } = this.#read
    return { clients: this.#clients.size, keys, items, prefixes: this.#broadcasts.size }
  }

  /** Enables tracking for a client, or changes its mode. */
  begin(session: Session, mode: TrackingMode): void {
    const { isSharded, watch } = this.#options
    if (isSharded) throw new CommandError('ERR CLIENT TRACKING is not possible with several shards')
    if (watch === undefined) throw new CommandError('ERR this server was started without store watches')
    this.#watches.open()
    session.tracking = { ...mode, isCachingGiven: false, isRedirectBroken: false }
    this.#clients.add(session)
    for (const prefix of mode.prefixes) {
      const sessions = this.#broadcasts.get(prefix)
      if (sessions === undefined) this.#broadcasts.set(prefix, new Set([session]))
      else sessions.add(session)
    }
  }

  /** Disables tracking for a client that turned it off or disconnected. */
  forget(session: Session): void {
    if (session.tracking === undefined) return
    for (const prefix of session.tracking.prefixes) {
      const sessions = this.#broadcasts.get(prefix)
      sessions?.delete(session)
      if (sessions?.size === 0) this.#broadcasts.delete(prefix)
    }
    session.tracking = undefined
    this.#clients.delete(session)
    if (this.#clients.size === 0) this.stop()
  }

  stop(): void {
    this.#watches.close()
    this.#read.clear()
    this.#ownRevisions.clear()
    this.#announced.clear()
  }

  // ---- commands of tracking clients

  /** Called before a tracking client's command runs. */
  began({ isInTransaction, session }: Call): void {
    if (isInTransaction) return
    const { owner } = this.#options
    // Record the revision even if NOLOOP is off, because this command may be the one that turns it on.
    this.#revisionBefore = owner.revision
    // The client's writes must not share a revision with other clients' writes.
    if (session.tracking?.isNoLoop === true) owner.endBatch()
  }

  /** Called after a tracking client's command succeeds. */
  ended(command: Command, call: Call): void {
    const { arguments: args, isInTransaction, session } = call
    const { tracking } = session
    if (tracking === undefined) return
    if (tracking.isNoLoop && !isInTransaction) this.#recordOwnRevisions(session)
    const isRead = command.flags.includes('readonly') && command.group !== 'scripting'
    if (!isRead || !countsReads(tracking)) return
    const { limits, owner, server } = this.#options
    const { keys, keyCount } = usesOf(command, args, 0, this.#uses)
    for (const { bytes, start, end } of keys.slice(0, keyCount)) {
      this.#read.add(nameOf(session.database, bytes, start, end), session.id, owner.revision)
    }
    // Any subsequent change must get a later revision.
    owner.endBatch()
    if (this.#read.bytes > limits.trackingBytesMax) server.later(() => this.#evictOldest())
  }

  #recordOwnRevisions({ id }: Session): void {
    const { owner } = this.#options
    for (let revision = this.#revisionBefore + 1; revision <= owner.revision; revision++) {
      this.#ownRevisions.set(revision, id)
    }
    owner.endBatch()
    for (const revision of this.#ownRevisions.keys()) {
      if (this.#ownRevisions.size <= ownRevisionsMax) break
      this.#ownRevisions.delete(revision)
    }
  }

  /** Shrinks the table by invalidating its oldest keys, as if they had changed. */
  #evictOldest(): void {
    for (let name = this.#read.oldest; name !== undefined; name = this.#read.oldest) {
      if (this.#read.bytes <= this.#options.limits.trackingBytesMax) break
      this.#invalidateReaders({ name, revision: undefined })
    }
  }

  // ---- invalidations

  /** Called before a tracking client's write. If it changes anything, all keys that it may write are invalidated. */
  writing(command: Command, { arguments: args, session }: Call): void {
    if (session.tracking?.isNoLoop === true) return
    const { owner, server } = this.#options
    const { keys, keyCount } = usesOf(command, args, 0, this.#uses)
    const names = keys
      .slice(0, keyCount)
      .filter(({ isWritten }) => isWritten)
      .map(({ bytes, start, end }) => nameOf(session.database, bytes, start, end))
      .filter((name) => this.#read.has(name) || this.#isBroadcast(name))
    if (names.length === 0) return
    owner.endBatch()
    const revision = owner.revision + 1
    server.later(() => {
      if (owner.revision < revision) return
      owner.endBatch()
      this.#announce(names.map((name) => ({ name, revision })))
    })
  }

  #isBroadcast(name: string): boolean {
    for (const prefix of this.#broadcasts.keys()) if (keyOf(name).startsWith(prefix)) return true
    return false
  }

  #announce(changes: readonly Change[]): void {
    for (const change of changes) this.#invalidateReaders(change)
    if (this.#announced.size > announcedMax) this.#announced.clear()
    const unsent = changes.filter((change) => this.#isBroadcast(change.name) && !this.#announced.has(idOf(change)))
    for (const change of unsent) this.#announced.add(idOf(change))
    for (const [prefix, sessions] of this.#broadcasts) this.#invalidatePrefix(prefix, sessions, unsent)
  }

  /** Called after a flush or swap. Sends every client one full invalidation instead of one per key. */
  replaced(): void {
    if (this.#clients.size === 0) return
    const { clock, inTurn, owner, server } = this.#options
    const proceed = (revision: number): void => {
      if (this.#clients.size === 0) return
      this.#watches.restart()
      if (owner.revision > revision) this.#invalidateAll()
    }
    server.later(() => {
      this.#watches.close()
      this.#invalidateAll()
      const { revision } = owner
      owner.settle(() => clock.after(0, () => inTurn(() => proceed(revision))))
    })
  }

  /**
   * Sends the invalidations for a watch's events. Events for the same key are not merged, because NOLOOP must skip only
   * those that the client itself caused.
   */
  #changed(storageIndex: number, events: readonly WatchEvent[]): void {
    const database = this.#options.databases.databaseAt(storageIndex)
    const changes: Change[] = []
    for (const event of events) {
      if (event.kind === 'progress') continue
      const { kind, key, revision } = event
      // Ignore the revision of an expiry or eviction, because it may be shared with an unrelated command or an earlier
      // read.
      const isByCommand = kind === 'put' || kind === 'delete'
      changes.push({ name: nameOf(database, key, 0, key.length), revision: isByCommand ? revision : undefined })
    }
    for (const change of changes) this.#invalidateReaders(change)
    const unsent = changes.filter((change) => !this.#announced.delete(idOf(change)))
    for (const [prefix, sessions] of this.#broadcasts) this.#invalidatePrefix(prefix, sessions, unsent)
  }

  #invalidatePrefix(prefix: string, sessions: Iterable<Session>, changes: readonly Change[]): void {
    const found = changes.filter(({ name }) => keyOf(name).startsWith(prefix))
    for (const session of sessions) {
      const byOthers = found.filter((change) => this.#writerOf(change) !== session.id)
      if (byOthers.length > 0) this.#invalidate(session, [...new Set(byOthers.map(({ name }) => keyOf(name)))])
    }
  }

  /** Notifies the clients that read the key before the change's revision, or all its readers if the change has none. */
  #invalidateReaders(change: Change): void {
    const { name, revision } = change
    const writer = this.#writerOf(change)
    for (const id of this.#read.take(name, revision)) {
      const session = this.#options.server.sessions.get(id)
      if (session?.tracking === undefined || session.tracking.isBroadcast) continue
      // A NOLOOP client is not notified of its own change, but stays registered for the next one.
      if (id === writer) this.#read.add(name, id, revision as number)
      else this.#invalidate(session, [keyOf(name)])
    }
  }

  /** The ID of the NOLOOP client that made a change, if any. */
  #writerOf({ revision }: Change): number | undefined {
    return revision === undefined ? undefined : this.#ownRevisions.get(revision)
  }

  #invalidateAll(): void {
    this.#read.clear()
    for (const session of this.#clients) this.#invalidate(session, undefined)
  }

  /** Sends an invalidation for these keys (latin1 strings), or for all keys if `keys` is undefined. */
  #invalidate(session: Session, keys: readonly string[] | undefined): void {
    const { server } = this.#options
    const tracking = session.tracking as TrackingState
    const { redirect } = tracking
    const receiver = redirect === 0 ? session : server.sessions.get(redirect)
    if (receiver === undefined) {
      tracking.isRedirectBroken = true
      server.message(session, (reply) => {
        if (!reply.isVersion3) return
        reply.push(2)
        reply.bulkText('tracking-redir-broken')
        reply.integer(redirect)
      })
      return
    }
    const isListening = redirect !== 0 && receiver.subscriptions?.channels.has(channel) === true
    if (receiver.protocol === 2 && !isListening) return
    server.message(receiver, (reply) => {
      reply.push(reply.isVersion3 ? 2 : 3)
      if (reply.isVersion3) reply.bulkText('invalidate')
      else for (const text of ['message', channel]) reply.bulkText(text)
      if (keys === undefined) reply.nullArray()
      else replyKeys(reply, keys)
    })
  }
}

function idOf({ name, revision }: Change): string {
  return `${revision}:${name}`
}

function keyOf(name: string): string {
  return name.slice(1)
}

function replyKeys(reply: Reply, keys: readonly string[]): void {
  reply.array(keys.length)
  for (const key of keys) {
    const bytes = Buffer.from(key, 'latin1')
    reply.bulk(bytes, 0, bytes.length)
  }
}

function countsReads({ isBroadcast, isCachingGiven, reads }: TrackingState): boolean {
  return !isBroadcast && (reads === 'all' || isCachingGiven === (reads === 'chosen'))
}
