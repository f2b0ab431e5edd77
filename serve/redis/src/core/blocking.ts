/**
 * Clients that wait for an element: who waits for which key, and who is served when it comes.
 *
 * A command that finds nothing waits with a copy of its arguments. Once another command has written a list or sorted
 * set, and has its reply, those who wait for the key are served, first come first served, before any further command.
 *
 * What must hold: a client waits at most once; whoever is served, whose time is over, or whose connection is gone, waits
 * for no key any more; what is served to one is a command like any other, one batch.
 */

import type { Clock, Timer } from '@orbitkv/runtime'
import type { Arguments } from '../protocol/arguments.ts'
import { CommandError } from '../protocol/command-error.ts'
import { latin1 } from '../protocol/text.ts'
import type { Call, Command } from './command.ts'
import type { Session } from './session.ts'

/** A timer that is set further ahead than this would come at once: after 24 days a wait ends. */
const timerMsMax = 2 ** 31 - 1

/** What a blocked command is to do once an element is there, and when its time is over. */
export interface Wait {
  readonly command: Command
  /** Of the caller's own. */
  readonly arguments: Arguments
  readonly session: Session
  /** Places of the keys among the arguments. */
  readonly keyPlaces: readonly number[]
  /** From now; 0: for ever. */
  readonly timeoutMs: number
  /** Takes from a key that was filled, and replies; false where there is nothing. */
  readonly take: (call: Call, name: string) => boolean
  /** Encodes what is replied when the time is over. */
  readonly giveUp: (call: Call) => void
}

/** How a wait ends other than by being served. */
export type End = 'timeout' | 'unblocked' | 'role-change'

interface Waiting extends Wait {
  readonly names: readonly string[]
  timer: Timer | undefined
}

/** What the waits need of their server. */
export interface BlockingHost {
  readonly clock: Clock
  readonly blockedClientsMax: number
  /** Tries to serve one of the keys; false where there is nothing to take. A promise is the fetch of a cold element. */
  serve(wait: Wait, name: string): boolean | Promise<void>
  /** Replies, and lets the client go on. */
  end(wait: Wait, how: End): void
  /** The client has its reply and goes on with its commands. */
  release(session: Session): void
}

export const tooManyBlocked = 'ERR max number of blocked clients reached. Try again once some are served.'

export class Blocking {
  readonly #host: BlockingHost
  readonly #inTurn: (run: () => void) => void
  readonly #bySession = new Map<Session, Waiting>()
  /** By database and key, in the order in which they came. */
  readonly #byName = new Map<string, Set<Waiting>>()
  #ready = new Set<string>()
  /** Keys that are served again once a cold value is fetched. */
  readonly #fetching = new Set<string>()

  /** `inTurn` runs work of the shard that no command has asked for. */
  constructor(host: BlockingHost, inTurn: (run: () => void) => void) {
    this.#host = host
    this.#inTurn = inTurn
  }

  /** Clients that wait. */
  get count(): number {
    return this.#bySession.size
  }

  isWaiting(session: Session): boolean {
    return this.#bySession.has(session)
  }

  /** Returns what ends this wait as its time does, and no later one of the client. Throws where too many clients wait already. */
  add(wait: Wait): () => void {
    if (this.#bySession.size >= this.#host.blockedClientsMax) throw new CommandError(tooManyBlocked)
    const found = wait.arguments
    const { database } = wait.session
    const names = wait.keyPlaces.map((place) =>
      nameOf(database, latin1(found.bytes, found.start(place), found.end(place))),
    )
    const waiting: Waiting = { ...wait, names, timer: undefined }
    if (wait.timeoutMs > 0) {
      waiting.timer = this.#host.clock.after(Math.min(wait.timeoutMs, timerMsMax), () =>
        this.end(wait.session, 'timeout'),
      )
    }
    this.#bySession.set(wait.session, waiting)
    wait.session.isBlocked = true
    for (const name of names) {
      const others = this.#byName.get(name)
      if (others === undefined) this.#byName.set(name, new Set([waiting]))
      else others.add(waiting)
    }
    return () => {
      if (this.#bySession.get(wait.session) === waiting) this.end(wait.session, 'timeout')
    }
  }

  /** Ends the wait of a client with a reply; false where it does not wait. */
  end(session: Session, how: End): boolean {
    const waiting = this.#remove(session)
    if (waiting === undefined) return false
    this.#host.end(waiting, how)
    return true
  }

  endAll(how: End): void {
    for (const session of [...this.#bySession.keys()]) this.end(session, how)
  }

  /** The connection is gone. */
  forget(session: Session): void {
    if (this.#bySession.size > 0) this.#remove(session)
  }

  /** A key has, or may have, something to take; returns whether anybody waits for it. */
  note(database: number, key: Uint8Array, start: number, end: number): boolean {
    if (this.#byName.size === 0) return false
    const name = nameOf(database, latin1(key, start, end))
    if (!this.#byName.has(name)) return false
    this.#ready.add(name)
    return true
  }

  /** As `note` for every key of a database that anybody waits for: it has other contents now. */
  noteAll(database: number): boolean {
    const first = nameOf(database, '')
    for (const name of this.#byName.keys()) if (name.startsWith(first)) this.#ready.add(name)
    return this.#ready.size > 0
  }

  /** Serves the keys noted, and those that serving fills, until nothing can be served. */
  serveReady(): void {
    while (this.#ready.size > 0) {
      const ready = this.#ready
      this.#ready = new Set()
      for (const name of ready) this.#serveKey(name)
    }
  }

  #serveKey(name: string): void {
    if (this.#fetching.has(name)) return
    for (const waiting of [...(this.#byName.get(name) ?? [])]) {
      const served = this.#host.serve(waiting, name.slice(1))
      if (served === false) continue
      if (served !== true) {
        // Those behind it wait too, which keeps their order.
        this.#serveAfter(served, name)
        return
      }
      this.#remove(waiting.session)
      this.#host.release(waiting.session)
    }
  }

  #serveAfter(fetched: Promise<void>, name: string): void {
    this.#fetching.add(name)
    void fetched.then(() => {
      this.#fetching.delete(name)
      this.#ready.add(name)
      this.#inTurn(() => this.serveReady())
    })
  }

  #remove(session: Session): Waiting | undefined {
    const waiting = this.#bySession.get(session)
    if (waiting === undefined) return undefined
    this.#bySession.delete(session)
    waiting.timer?.cancel()
    for (const name of waiting.names) {
      const others = this.#byName.get(name)
      others?.delete(waiting)
      if (others?.size === 0) this.#byName.delete(name)
    }
    return waiting
  }
}

/** A database and a key in it; the database is one character. */
function nameOf(database: number, key: string): string {
  return String.fromCharCode(database) + key
}
