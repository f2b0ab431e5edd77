/**
 * CLIENT PAUSE: holds all commands, or only writes, until the pause ends.
 *
 * Invariants:
 * - A client has at most one held command, and runs no other before it.
 * - Held commands resume in arrival order and occupy at most `buffersBytesMax`.
 * - CLIENT UNPAUSE is never held, or nobody could end the pause.
 * - Commands forwarded by other workers are never held, because each worker pauses its own connections.
 */

import type { Clock, Timer } from '@orbitkv/runtime'
import type { RedisLimits } from '../config.ts'
import type { Arguments } from '../protocol/arguments.ts'
import { type Command, mayChange } from './command.ts'
import type { Session } from './session.ts'
import { keepArguments } from './transaction.ts'

export type PauseScope = 'write' | 'all'

/** A held command, as the client sent it. */
export interface Held {
  readonly session: Session
  readonly arguments: Arguments
}

export interface PausesOptions {
  readonly clock: Clock
  readonly limits: RedisLimits
  /** Runs the held commands in order and resumes their clients. It may call `hold` again. */
  readonly resume: (held: readonly Held[]) => void
}

/** Timer delays are limited, so a longer pause uses several timers in sequence. */
const timerMsMax = 24 * 3600 * 1000

export class Pauses {
  /** A fast check: while this is false, no command needs to be held. */
  isOn = false
  readonly #options: PausesOptions
  #scope: PauseScope = 'write'
  /** When the pause ends, on the monotonic clock. */
  #endsAtMs = 0
  #timer: Timer | undefined
  #heldBytes = 0
  readonly #held = new Map<Session, Arguments>()

  constructor(options: PausesOptions) {
    this.#options = options
  }

  /** The number of paused clients. */
  get count(): number {
    return this.#held.size
  }

  /** Starts a pause. Overlapping pauses combine to the later end and the wider scope. */
  begin(durationMs: number, scope: PauseScope): void {
    const endsAtMs = this.#options.clock.monotonic() + durationMs
    if (!this.isOn || scope === 'all') this.#scope = scope
    this.#endsAtMs = this.isOn ? Math.max(this.#endsAtMs, endsAtMs) : endsAtMs
    this.isOn = true
    this.#wait()
  }

  end(): void {
    this.#timer?.cancel()
    this.isOn = false
    const held = [...this.#held].map(([session, args]) => ({ session, arguments: args }))
    this.#held.clear()
    this.#heldBytes = 0
    if (held.length > 0) this.#options.resume(held)
  }

  /** Cancels the timer at server shutdown. */
  stop(): void {
    this.#timer?.cancel()
  }

  /** Whether the current pause applies to a command. */
  appliesTo(command: Command, { isLane, transaction }: Session): boolean {
    if (isLane || command.fullName === 'client|unpause') return false
    if (this.#scope === 'all' || mayChange(command)) return true
    return command.name === 'exec' && transaction?.commands.some((queued) => mayChange(queued.command)) === true
  }

  /** Holds a command. Returns false if that would exceed the memory limit. */
  hold(session: Session, args: Arguments): boolean {
    const bytes = bytesOf(args)
    if (this.#heldBytes + bytes > this.#options.limits.buffersBytesMax) return false
    this.#heldBytes += bytes
    this.#held.set(session, keepArguments(args))
    session.block()
    return true
  }

  /** Drops the held command of a closed connection. */
  forget(session: Session): void {
    const args = this.#held.get(session)
    if (args === undefined) return
    this.#held.delete(session)
    this.#heldBytes -= bytesOf(args)
  }

  #wait(): void {
    const { clock } = this.#options
    this.#timer?.cancel()
    const leftMs = Math.max(0, this.#endsAtMs - clock.monotonic())
    this.#timer = clock.after(Math.min(leftMs, timerMsMax), () => {
      if (clock.monotonic() < this.#endsAtMs) this.#wait()
      else this.end()
    })
  }
}

function bytesOf(args: Arguments): number {
  return args.end(args.count - 1) - args.start(0)
}
