/**
 * Pauses a listener while the process is short of file descriptors. Otherwise Node accepts new connections only to close
 * them, and the store has no descriptors left for its files.
 *
 * Node cannot stop accepting and keep listening, so the gate holds a duplicate of the listening socket. To pause, the
 * server closes its own descriptor and new connections wait in the kernel's backlog. To resume, it gets a new duplicate.
 *
 * The budget is the process's own table of descriptors, so it covers every worker and protocol. Listeners for clients leave
 * a reserve for the store, peers and probes. Internal listeners leave half of it, for the store.
 *
 * Without the native addon there is no duplicate, and excess connections are dropped.
 */

import fs from 'node:fs'
import type net from 'node:net'
import { native } from '@orbitkv/native'
import type { ListenOptions } from './network.ts'
import { descriptorsInUse } from './open-files.ts'

const pollMs = 50

/** Pauses can recur many times a second, so the warning is rate-limited. */
const warningsEveryMs = 60_000
let warnedMs = Number.NEGATIVE_INFINITY

function warn(): void {
  const now = performance.now()
  if (now < warnedMs + warningsEveryMs) return
  warnedMs = now
  process.emitWarning('few file descriptors are left: new connections wait until some are free', {
    code: 'ORBITKV_FEW_DESCRIPTORS',
  })
}

/** An eighth of a small limit, 64 of a usual one, and a 64th of a large one. */
function reserveOf(descriptorsMax: number): number {
  return Math.floor(Math.max(Math.min(64, descriptorsMax / 8), descriptorsMax / 64))
}

export class AcceptGate {
  readonly #server: net.Server
  readonly #resumed: () => void
  readonly #inUseMax: number
  /** The duplicate of the listening socket; -1 if there is none. */
  #reserved = -1
  #timer: NodeJS.Timeout | undefined

  /** `server` must be listening. `resumed` is called each time it resumes with a new handle. */
  constructor(server: net.Server, { isInternal = false }: ListenOptions = {}, resumed: () => void = () => {}) {
    this.#server = server
    this.#resumed = resumed
    const descriptors = native?.descriptorsMax() ?? 0
    this.#inUseMax = descriptors - reserveOf(descriptors) / (isInternal ? 2 : 1)
    const listening = descriptorOf((server as unknown as { _handle?: object })._handle)
    if (native !== undefined && listening >= 0) this.#reserved = native.duplicate(listening)
  }

  /**
   * Pauses the listener if descriptors are running out. Call it after each accept, with the connection's Node handle.
   */
  accepted(handle: object | null | undefined): void {
    if (this.#reserved < 0 || this.#timer !== undefined || this.#hasRoom(descriptorOf(handle))) return
    this.#server.close()
    this.#timer = setInterval(() => this.#poll(), pollMs)
    warn()
  }

  /** Stops polling and closes the duplicate socket. Call it before closing the server. */
  close(): void {
    clearInterval(this.#timer)
    if (this.#reserved >= 0) fs.closeSync(this.#reserved)
    this.#reserved = -1
  }

  #hasRoom(newest: number): boolean {
    return descriptorsInUse(newest) <= this.#inUseMax
  }

  #poll(): void {
    let next: number
    try {
      next = native?.duplicate(this.#reserved) ?? -1
    } catch {
      return
    }
    if (!this.#hasRoom(next)) {
      fs.closeSync(next)
      return
    }
    clearInterval(this.#timer)
    this.#timer = undefined
    this.#server.listen({ fd: next }, this.#resumed)
  }
}

/** Returns a Node handle's file descriptor, or -1 if it has none. */
function descriptorOf(handle: object | null | undefined): number {
  const fd = (handle as { fd?: unknown } | undefined)?.fd
  return typeof fd === 'number' ? fd : -1
}
