/**
 * CLIENT TRACKING: clients that keep copies of what they read are told which keys have changed since.
 *
 * Who reads a key is put into a table (tracked-keys.ts), and told once when it changes; who asked for all keys (BCAST) is told of each change
 * and stands in no table. That a key has changed is known from the store's watches, whoever changed it: a command, its time to live, the
 * cache that was full, or the process that embeds the store.
 *
 * What must hold: who has read a value hears of every change after it, or is told that anything may have changed: where the databases are
 * emptied or exchanged, where a watch was lost, and where the table is full. That it is told too much does no harm.
 */

import type { Clock } from '@orbitkv/runtime'
import type { Owner, WatchEvent } from '@orbitkv/store'
import { Uses, usesOf } from '../access/key-uses.ts'
import type { RedisLimits } from '../config.ts'
import type { Call, Command } from '../core/command.ts'
import type { Databases } from '../core/databases.ts'
import type { Session, TrackingMode, TrackingState } from '../core/session.ts'
import type { ServerView } from '../core/view.ts'
import { CommandError } from '../protocol/command-error.ts'
import type { Reply } from '../protocol/reply.ts'
import { latin1 } from '../protocol/text.ts'
import { DatabaseWatches, type OpenWatcher } from './database-watches.ts'
import { TrackedKeys } from './tracked-keys.ts'

export interface TrackingOptions {
  readonly server: ServerView
  readonly databases: Databases
  readonly owner: Owner
  readonly clock: Clock
  readonly limits: RedisLimits
  readonly watch: OpenWatcher | undefined
  /** Other shards have keys, too: what is read there is not seen here. */
  readonly isSharded: boolean
  /** Runs something outside of commands, as a turn of its own or within the one that is open. */
  readonly inTurn: (run: () => void) => void
}

interface Change {
  readonly name: string
  /** Undefined where no command is behind it. */
  readonly revision: number | undefined
}

/** Of those who want to hear nothing of their own changes, so many revisions are known; of older ones they hear. */
const ownRevisionsMax = 100_000
/** The channel on which a client with RESP2 is told in the place of another. */
const channel = '__redis__:invalidate'

export class Tracking {
  readonly #options: TrackingOptions
  readonly #clients = new Set<Session>()
  readonly #read = new TrackedKeys()
  /** Of BCAST, by prefix. */
  readonly #broadcasts = new Map<string, Set<Session>>()
  /** The numbers of clients with NOLOOP by the revisions that are theirs alone. */
  readonly #ownRevisions = new Map<number, number>()
  #revisionBefore = 0
  readonly #watches: DatabaseWatches
  readonly #uses = new Uses()

  constructor(options: TrackingOptions) {
    this.#options = options
    this.#watches = new DatabaseWatches({
      ...options,
      changed: (place, events) => this.#changed(place, events),
      lost: () => this.#tellAll(),
    })
  }

  /** For INFO. */
  get counts(): { clients: number; keys: number; items: number; prefixes: number } {
    const { keys, clients: items } = this.#read
    return { clients: this.#clients.size, keys, items, prefixes: this.#broadcasts.size }
  }

  /** A client tracks from now on, or in another way than before. */
  begin(session: Session, mode: TrackingMode): void {
    const { isSharded, watch } = this.#options
    if (isSharded) throw new CommandError('ERR CLIENT TRACKING is not possible with several shards')
    if (watch === undefined) throw new CommandError('ERR changes cannot be followed here')
    this.#watches.open()
    session.tracking = { ...mode, isCachingGiven: false, isRedirectBroken: false }
    this.#clients.add(session)
    for (const prefix of mode.prefixes) {
      const sessions = this.#broadcasts.get(prefix)
      if (sessions === undefined) this.#broadcasts.set(prefix, new Set([session]))
      else sessions.add(session)
    }
  }

  /** It tracks no more, or is gone. */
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
  }

  // ---- what clients do that track

  /** A command of one begins. */
  began({ isInTransaction, session }: Call): void {
    if (isInTransaction) return
    const { owner } = this.#options
    // Also without NOLOOP: the command may be the one that asks for it.
    this.#revisionBefore = owner.revision
    // What it writes is not to share a revision with what others write.
    if (session.tracking?.isNoLoop === true) owner.endBatch()
  }

  /** It has ended well. */
  ended(command: Command, call: Call): void {
    const { arguments: found, isInTransaction, session } = call
    const { tracking } = session
    if (tracking === undefined) return
    if (tracking.isNoLoop && !isInTransaction) this.#noteOwn(session)
    const isRead = command.flags.includes('readonly') && command.group !== 'scripting'
    if (!isRead || !countsReads(tracking)) return
    const { limits, owner, server } = this.#options
    const { keys, keyCount } = usesOf(command, found, 0, this.#uses)
    for (const { bytes, start, end } of keys.slice(0, keyCount)) {
      this.#read.add(nameOf(session.database, bytes, start, end), session.id, owner.revision)
    }
    // A change that comes now is to have a later revision.
    owner.endBatch()
    if (this.#read.bytes > limits.trackingBytesMax) server.later(() => this.#makeRoom())
  }

  #noteOwn({ id }: Session): void {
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

  /** Whoever has read a key that has no place in the table any more is told as if it had changed. */
  #makeRoom(): void {
    for (let name = this.#read.oldest; name !== undefined; name = this.#read.oldest) {
      if (this.#read.bytes <= this.#options.limits.trackingBytesMax) break
      this.#tellReaders({ name, revision: undefined })
    }
  }

  // ---- what they are told

  /** Databases are empty or others than before: everybody is told so at once, and not of each key. */
  replaced(): void {
    if (this.#clients.size === 0) return
    const { clock, inTurn, owner, server } = this.#options
    this.#watches.close()
    const goOn = (): void => {
      if (this.#clients.size === 0) return
      this.#watches.restart()
      this.#tellAll()
    }
    server.later(() => owner.settle(() => clock.after(0, () => inTurn(goOn))))
  }

  /** One by one, since of several changes of a key not all may be a client's own. */
  #changed(place: number, events: readonly WatchEvent[]): void {
    const database = this.#options.databases.databaseAt(place)
    const changes: Change[] = []
    for (const event of events) {
      if (event.kind === 'progress') continue
      const { kind, key, revision } = event
      // What goes by itself may share the revision of a command that had no part in it, or of one that was read before.
      const isByCommand = kind === 'put' || kind === 'delete'
      changes.push({ name: nameOf(database, key, 0, key.length), revision: isByCommand ? revision : undefined })
    }
    for (const change of changes) this.#tellReaders(change)
    for (const [prefix, sessions] of this.#broadcasts) this.#tellOfPrefix(prefix, sessions, changes)
  }

  #tellOfPrefix(prefix: string, sessions: Iterable<Session>, changes: readonly Change[]): void {
    const found = changes.filter(({ name }) => keyOf(name).startsWith(prefix))
    for (const session of sessions) {
      const byOthers = found.filter((change) => this.#writerOf(change) !== session.id)
      if (byOthers.length > 0) this.#tell(session, [...new Set(byOthers.map(({ name }) => keyOf(name)))])
    }
  }

  /** Whoever has read a key before the revision in which it has changed; without that, whoever has read it. */
  #tellReaders(change: Change): void {
    const { name, revision } = change
    const writer = this.#writerOf(change)
    for (const id of this.#read.take(name, revision)) {
      const session = this.#options.server.sessions.get(id)
      if (session?.tracking === undefined || session.tracking.isBroadcast) continue
      // Of its own change it does not hear, but of the next.
      if (id === writer) this.#read.add(name, id, revision as number)
      else this.#tell(session, [keyOf(name)])
    }
  }

  /** The client that does not want to hear of a change, since it is its own. */
  #writerOf({ revision }: Change): number | undefined {
    return revision === undefined ? undefined : this.#ownRevisions.get(revision)
  }

  #tellAll(): void {
    this.#read.clear()
    for (const session of this.#clients) this.#tell(session, undefined)
  }

  /** That these keys, as latin1 text, have changed; without them, that any may have. */
  #tell(session: Session, keys: readonly string[] | undefined): void {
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

/** A key behind a character for its database, as latin1 text: who reads one of the same name elsewhere has not read this one. */
function nameOf(database: number, bytes: Uint8Array, start: number, end: number): string {
  return String.fromCharCode(database) + latin1(bytes, start, end)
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
