/**
 * Counts interrupts: Ctrl-C, SIGTERM and the exit of the launcher. The first requests a graceful stop by aborting
 * `signal`. The second stops the process immediately.
 *
 * The launcher (bin/orbit.js) forwards its signals as IPC messages. Ctrl-C on a terminal reaches both processes, so for
 * each signal the larger of the two counts is used, not their sum. A closed IPC channel means that the launcher died,
 * and counts as SIGTERM. Only a command that asks for it handles SIGHUP.
 */

import { isatty } from 'node:tty'
import type { OrbitError } from '@orbitkv/base'
import { cliErrors } from '../errors.ts'
import { exitCodes } from './exit-codes.ts'

export type InterruptKind = 'SIGINT' | 'SIGTERM'
const kinds: readonly InterruptKind[] = ['SIGINT', 'SIGTERM']
const echoMs = 1000

/** The subset of `process` that this class uses. */
export interface SignalSource {
  on(event: string, listener: (...args: unknown[]) => void): unknown
  emit?(event: string): unknown
}

export class Interrupts {
  readonly #controller = new AbortController()
  readonly #direct: Record<InterruptKind, number> = { SIGINT: 0, SIGTERM: 0 }
  readonly #forwarded: Record<InterruptKind, number> = { SIGINT: 0, SIGTERM: 0 }
  #first: InterruptKind | undefined
  #source: SignalSource | undefined
  #ignoresHangup = false
  #hasOutlivedHangup = false
  /** What a command must undo outside this process even at the second interrupt. It gets a second for that. */
  beforeStoppingNow: (() => Promise<void>) | undefined
  /** Whether the terminal or the launcher has gone, which nobody may have intended. */
  isAbandoned = false

  /** Aborts at the first interrupt. */
  get signal(): AbortSignal {
    return this.#controller.signal
  }

  /** The kind of the first interrupt, if there has been one. */
  get first(): InterruptKind | undefined {
    return this.#first
  }

  get exitCode(): number {
    return this.#first === 'SIGTERM' ? exitCodes.terminated.code : exitCodes.interrupted.code
  }

  /**
   * Listens for the lifetime of the process. `stopNow` is called for every interrupt after the first. Pass `nowMs` under
   * npm, which passes on a signal that the terminal has also sent here. One repetition within `echoMs` is then ignored.
   */
  attach(source: SignalSource, stopNow: () => void, nowMs?: () => number): void {
    this.#source = source
    for (const kind of kinds) {
      let echoUntilMs: number | undefined
      source.on(kind, () => {
        const isEcho = nowMs !== undefined && nowMs() < (echoUntilMs ?? 0)
        echoUntilMs = echoUntilMs === undefined && nowMs !== undefined ? nowMs() + echoMs : 0
        if (isEcho) return
        this.#direct[kind]++
        this.#settle(kind, stopNow)
      })
    }
    source.on('message', (message) => {
      const kind = (message as { signal?: unknown } | null)?.signal
      if (kind !== 'SIGINT' && kind !== 'SIGTERM') return
      this.#forwarded[kind]++
      this.#settle(kind, stopNow)
    })
    source.on('disconnect', () => this.abandon())
  }

  /** Calls `reload` for each SIGHUP. One that comes because the terminal has closed counts as SIGTERM instead. */
  onHangup(reload: () => void): void {
    if (this.#ignoresHangup) return
    const terminals = [0, 1, 2].filter((fd) => isatty(fd))
    this.#source?.on('SIGHUP', () => (terminals.every((fd) => isatty(fd)) ? reload() : this.abandon()))
  }

  /**
   * Lets a command go on after a logout if it has no terminal, as under nohup, or if `isForced`. Node undoes what nohup does to
   * SIGHUP before any script runs.
   */
  outliveLogout(isForced: boolean): void {
    if (!isForced && [0, 1, 2].some((fd) => isatty(fd))) return
    this.#ignoresHangup = true
    this.#source?.on('SIGHUP', () => {
      this.#hasOutlivedHangup = true
    })
  }

  /** Tells the launcher to stop ignoring SIGHUP. */
  markConfigured(): void {
    this.#source?.emit?.('configured')
  }

  /** Notes that the parent or the terminal has gone, and stops. */
  abandon(): void {
    // A logout also ends npx or the launcher, and a busy event loop notices that before the hangup.
    if (this.#ignoresHangup) setImmediate(() => this.#abandonNow())
    else this.#abandonNow()
  }

  #abandonNow(): void {
    if (this.#hasOutlivedHangup) return
    this.isAbandoned = true
    this.stop()
  }

  /** Acts as SIGTERM, unless there was an earlier interrupt. */
  stop(): void {
    if (this.#first === undefined) this.#interrupt('SIGTERM')
  }

  #settled = 0

  #settle(kind: InterruptKind, stopNow: () => void): void {
    const total = kinds.reduce((sum, each) => sum + Math.max(this.#direct[each], this.#forwarded[each]), 0)
    if (total === this.#settled) return
    this.#settled = total
    if (this.#first === undefined) this.#interrupt(kind)
    else stopNow()
  }

  #interrupt(kind: InterruptKind): void {
    this.#first = kind
    this.#controller.abort()
  }
}

/** The error for an interrupted command. `next` describes the current state and what to do next. */
export function stoppedError({ first }: Interrupts, next: string): OrbitError {
  return first === 'SIGTERM' ? cliErrors.terminated({ next }) : cliErrors.interrupted({ next })
}
