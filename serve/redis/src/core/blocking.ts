/**
 * Tracks clients blocked on keys, and serves them when an element arrives.
 *
 * A blocking command that finds nothing waits with a copy of its arguments. After another command has written the key and
 * its reply is encoded, the waiting clients are served in arrival order, before any further command runs.
 *
 * Invariants:
 * - A client has at most one wait.
 * - A client that is served, times out or disconnects is removed from all of its keys.
 * - Serving one client is atomic and writes one batch, like any other command.
 */

import { Loads } from '@orbitkv/engine'
import type { Clock, Timer } from '@orbitkv/runtime'
import type { Arguments } from '../protocol/arguments.ts'
import { CommandError } from '../protocol/command-error.ts'
import { latin1 } from '../protocol/text.ts'
import type { Call, Command } from './command.ts'
import { findKeys } from './key-positions.ts'
import type { Session } from './session.ts'

/** A timer with a longer delay would fire immediately, so timeouts are capped at about 24 days. */
const timerMsMax = 2 ** 31 - 1

/** A blocked command, with its callbacks for an arriving element and for a timeout. */
export interface Wait {
  readonly command: Command
  /** A copy that outlives the request buffer. */
  readonly arguments: Arguments
  readonly session: Session
  /** Argument indexes of the keys. */
  readonly keyIndexes: readonly number[]
  /** How long to wait, in milliseconds. 0 means forever. */
  readonly timeoutMs: number
  /** Pops from a ready key and replies. Returns false if the key has nothing to pop. */
  readonly take: (call: Call, name: string) => boolean
  /** Encodes the timeout reply. */
  readonly replyTimeout: (call: Call) => void
}

/** The ways a wait can end without being served. */
export type End = 'timeout' | 'unblocked' | 'role-change'

interface Waiting extends Wait {
  readonly names: readonly string[]
  timer: Timer | undefined
  readonly sinceMs: number
}

/** What `Blocking` needs from its server. */
export interface BlockingHost {
  readonly clock: Clock
  readonly blockedClientsMax: number
  /**
   * Tries to serve the wait from one key. Returns false if there is nothing to pop, or a promise while an element is
   * loaded.
   */
  serve(wait: Wait, name: string): boolean | Promise<void>
  /** Replies and resumes the client. */
  end(wait: Wait, how: End, waitedMs: number): void
  /** Resumes a client that already has its reply. */
  release(session: Session): void
}

export const tooManyBlocked = 'ERR max number of blocked clients reached. Try again once some are served.'

export class Blocking {
  readonly #host: BlockingHost
  readonly #inTurn: (run: () => void) => void
  readonly #bySession = new Map<Session, Waiting>()
  /** Waiters by database and key, in arrival order. */
  readonly #byName = new Map<string, Set<Waiting>>()
  #ready = new Set<string>()
  /** Keys to serve again once an element has been loaded. */
  readonly #fetching = new Map<string, Promise<void>>()

  /** `inTurn` runs a callback in the context of this shard, for work that no command triggered. */
  constructor(host: BlockingHost, inTurn: (run: () => void) => void) {
    this.#host = host
    this.#inTurn = inTurn
  }

  /** The number of blocked clients. */
  get count(): number {
    return this.#bySession.size
  }

  /** Resolves once a waiter whose data is being loaded has had its turn. Undefined if there is none. */
  get loading(): Promise<void> | undefined {
    return this.#fetching.values().next().value
  }

  /** Like `loading`, if the command could otherwise overtake such a waiter, or one that a move serves in turn. */
  servedBefore(command: Command, { arguments: args, session, server }: Call): Promise<void> | undefined {
    if (this.#fetching.size === 0) return undefined
    const hasHiddenKeys = /^(exec|eval|flush|swapdb|keys|dbsize)/.test(command.name)
    if (hasHiddenKeys || (command.mayWrite && server.notifications.isOn)) return this.loading
    const names = new Set(this.#fetching.keys())
    for (const name of names) {
      for (const wait of this.#byName.get(name) ?? [])
        for (const other of namesOf(wait.command, wait.arguments, wait.session)) names.add(other)
    }
    return namesOf(command, args, session).some((name) => names.has(name)) ? this.loading : undefined
  }

  isWaiting(session: Session): boolean {
    return this.#bySession.has(session)
  }

  /**
   * Registers a wait and returns a function that ends it as if it had timed out; the function does not affect later waits of
   * the same client. Throws if too many clients are already blocked.
   */
  add(wait: Wait): () => void {
    Loads.forbidRestart()
    if (this.#bySession.size >= this.#host.blockedClientsMax) throw new CommandError(tooManyBlocked)
    const args = wait.arguments
    const { database } = wait.session
    const names = wait.keyIndexes.map((index) =>
      nameOf(database, latin1(args.bytes, args.start(index), args.end(index))),
    )
    const waiting: Waiting = { ...wait, names, timer: undefined, sinceMs: this.#host.clock.monotonic() }
    if (wait.timeoutMs > 0) {
      waiting.timer = this.#host.clock.after(Math.min(wait.timeoutMs, timerMsMax), () =>
        this.end(wait.session, 'timeout'),
      )
    }
    this.#bySession.set(wait.session, waiting)
    wait.session.block()
    for (const name of names) {
      const others = this.#byName.get(name)
      if (others === undefined) this.#byName.set(name, new Set([waiting]))
      else others.add(waiting)
    }
    return () => {
      if (this.#bySession.get(wait.session) === waiting) this.end(wait.session, 'timeout')
    }
  }

  /** Ends a client's wait with a reply. Returns false if the client is not waiting. */
  end(session: Session, how: End): boolean {
    const waiting = this.#remove(session)
    if (waiting === undefined) return false
    this.#host.end(waiting, how, this.#host.clock.monotonic() - waiting.sinceMs)
    return true
  }

  /** A change of users does not depend on this shard, so it goes on waiting for its own outcome. */
  endAll(how: End): void {
    for (const session of [...this.#bySession.keys()]) if (!session.isChangingUsers) this.end(session, how)
  }

  /** Drops the wait of a closed connection. */
  forget(session: Session): void {
    if (this.#bySession.size > 0) this.#remove(session)
  }

  /** Marks a key as possibly having an element to pop. Returns whether any client is waiting for it. */
  markReady(database: number, key: Uint8Array, start: number, end: number): boolean {
    if (this.#byName.size === 0) return false
    const name = nameOf(database, latin1(key, start, end))
    if (!this.#byName.has(name)) return false
    this.#ready.add(name)
    return true
  }

  /**
   * Marks every key of a database that clients wait for as ready, after the database's contents were replaced. Returns
   * whether any key is ready.
   */
  markAllReady(database: number): boolean {
    const first = nameOf(database, '')
    for (const name of this.#byName.keys()) if (name.startsWith(first)) this.#ready.add(name)
    return this.#ready.size > 0
  }

  /** Serves the ready keys, including those that become ready as a result, until none is left. */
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
        // Later waiters also wait for the fetch, which preserves their order.
        this.#serveAfter(served, name)
        return
      }
      this.#remove(waiting.session)
      this.#host.release(waiting.session)
    }
  }

  #serveAfter(fetched: Promise<void>, name: string): void {
    const served = fetched.then(() => {
      this.#fetching.delete(name)
      this.#ready.add(name)
      this.#inTurn(() => this.serveReady())
    })
    this.#fetching.set(name, served)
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

function namesOf({ keys = [] }: Command, args: Arguments, { database }: Session): string[] {
  const names: string[] = []
  for (const spec of keys)
    findKeys(spec, args, 0, (i) => names.push(nameOf(database, latin1(args.bytes, args.start(i), args.end(i)))))
  return names
}

/** Builds a map key: one character for the database, followed by the key. */
function nameOf(database: number, key: string): string {
  return String.fromCharCode(database) + key
}
