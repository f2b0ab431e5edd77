/**
 * ORBIT.WATCH: streams committed key changes to clients. Each stream is a store watch, so every change is delivered exactly
 * once. A client that reads too slowly is disconnected, like a pub/sub subscriber.
 *
 * A stream ends with its connection. Each client may have at most `streamsMax` streams.
 */

import type { Clock } from '@orbitkv/runtime'
import type { WatchEvent, Watcher } from '@orbitkv/store'
import { stringTag } from '../collections/keyspaces.ts'
import type { Session } from '../core/session.ts'
import type { ServerView } from '../core/view.ts'
import { CommandError } from '../protocol/command-error.ts'
import type { Reply } from '../protocol/reply.ts'
import type { OpenWatcher } from './database-watches.ts'

export interface ChangeStreamsOptions {
  readonly server: ServerView
  readonly clock: Clock
  readonly watch: OpenWatcher | undefined
  /** Runs work outside a command, in the current turn of the command loop or in a new one. */
  readonly inTurn: (run: () => void) => void
}

export interface Interest {
  readonly key?: Uint8Array
  readonly prefix?: Uint8Array
  readonly from?: number
}

interface Stream {
  readonly interest: Interest
  readonly watcher: Watcher
}

export const streamsMax = 100

export class ChangeStreams {
  readonly #options: ChangeStreamsOptions
  readonly #bySession = new Map<Session, Map<number, Stream>>()
  #nextId = 1

  constructor(options: ChangeStreamsOptions) {
    this.#options = options
  }

  /** Opens a stream for a client and returns its ID. Errors: `engine.compacted` and those of `Store.watcher`. */
  open(session: Session, keyspace: number, interest: Interest): number {
    const { watch } = this.#options
    if (watch === undefined) throw new CommandError('ERR this server was started without store watches')
    const own = this.#bySession.get(session) ?? new Map<number, Stream>()
    if (own.size >= streamsMax) throw new CommandError(`ERR a client may have at most ${streamsMax} change streams`)
    const id = this.#nextId++
    own.set(id, { interest, watcher: watch(keyspace, interest, () => this.#wake(session, id)) })
    this.#bySession.set(session, own)
    // Deliver the changes already made since the starting revision.
    this.#wake(session, id)
    return id
  }

  interestsOf(session: Session): Interest[] {
    return [...(this.#bySession.get(session)?.values() ?? [])].map(({ interest }) => interest)
  }

  close(session: Session, id: number): boolean {
    const watcher = this.#bySession.get(session)?.get(id)?.watcher
    watcher?.close()
    this.#bySession.get(session)?.delete(id)
    return watcher !== undefined
  }

  /** Closes all streams of a closed connection. */
  forget(session: Session): void {
    for (const { watcher } of this.#bySession.get(session)?.values() ?? []) watcher.close()
    this.#bySession.delete(session)
  }

  stop(): void {
    for (const session of [...this.#bySession.keys()]) this.forget(session)
  }

  /** Schedules delivery on a timer, because the store may report new changes in the middle of a command. */
  #wake(session: Session, id: number): void {
    const { clock, inTurn } = this.#options
    clock.after(0, () => inTurn(() => this.#take(session, id)))
  }

  #take(session: Session, id: number): void {
    const watcher = this.#bySession.get(session)?.get(id)?.watcher
    if (watcher === undefined) return
    const { server } = this.#options
    try {
      for (let event = watcher.take(); event !== undefined; event = watcher.take()) {
        const taken = event
        server.message(session, (reply) => replyEvent(reply, id, taken))
      }
    } catch (error) {
      // The watch ended, because it fell behind or the store closed. Tell the client.
      this.close(session, id)
      const text = error instanceof Error ? error.message : String(error)
      server.message(session, (reply) => {
        reply.push(3)
        reply.bulkText('orbit.end')
        reply.integer(id)
        reply.bulkText(text)
      })
    }
  }
}

function replyEvent(reply: Reply, id: number, event: WatchEvent): void {
  if (event.kind === 'progress') return
  const { key, kind, revision } = event
  reply.push(6)
  reply.bulkText('orbit.change')
  reply.integer(id)
  reply.bulkText(kind)
  reply.bulk(key, 0, key.length)
  reply.integer(revision)
  if (event.kind === 'put' && event.tag === stringTag) reply.bulk(event.value, 0, event.value.length)
  else reply.null()
}
