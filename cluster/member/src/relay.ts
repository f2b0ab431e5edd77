/**
 * Reaches the coordinator through a peer when this node cannot reach it directly. The node keeps its lease and its
 * records stay current, so other nodes keep sending it messages and it can still find leaders.
 * Spec: docs/formats/peer-v1.md
 *
 * Only calls that are safe to repeat try both routes. The other calls use the route that last answered. A peer relays
 * only over its direct connection, so calls cannot loop.
 */

import { hasCode, messageOf } from '@orbitkv/base'
import { type Coordinator, coordinatorErrors, type Entry, type Listing, type Swap } from '@orbitkv/coordination'
import type { Report } from '@orbitkv/replication'
import { awaited, type Clock } from '@orbitkv/runtime'
import type { Peer, Peers } from '@orbitkv/transport'
import { waitFor } from './election.ts'

const method = 'coordinator'

type Request =
  | readonly ['list', after?: number | undefined]
  | readonly ['swap', Swap]
  | readonly ['grant', ttlMs: number]
  | readonly ['renew' | 'revoke', lease: string]
  | readonly ['changes', revision: number]

export interface RelayOptions {
  readonly direct: Coordinator
  readonly clock: Clock
  readonly peers: () => Peers
  /** The peers that answer probes and can relay. */
  readonly candidates: () => readonly Peer[]
  /** How long the coordinator may be silent before a peer is asked too. Well below the lifetime of a lease. */
  readonly patienceMs: number
  readonly report: Report
}

export class RelayedCoordinator implements Coordinator {
  readonly #options: RelayOptions
  /** One function for each open watch, which breaks that watch. */
  readonly #watches = new Set<() => void>()
  #via: Peer | undefined
  #attempts = 0
  #isCheckingDirect = false

  constructor(options: RelayOptions) {
    this.#options = options
  }

  get isRelayed(): boolean {
    return this.#via !== undefined
  }

  /** Starts to relay for other nodes. */
  serve(): void {
    this.#options.peers().handle(method, (request: Request) => this.#callDirect(request))
  }

  list(after?: number): Promise<Listing> {
    return this.#callEither(['list', after])
  }

  renew(lease: string): Promise<boolean> {
    return this.#callEither(['renew', lease])
  }

  swap(swap: Swap): Promise<number | undefined> {
    return this.#call(this.#via, ['swap', swap])
  }

  grant(ttlMs: number): Promise<string> {
    return this.#call(this.#via, ['grant', ttlMs])
  }

  revoke(lease: string): Promise<void> {
    return this.#call(this.#via, ['revoke', lease])
  }

  watch(revision: number, onEntries: (entries: readonly Entry[]) => void, onBreak: () => void): () => void {
    const via = this.#via
    const cancel = (): void => {
      this.#watches.delete(fail)
      cancelDirect?.()
    }
    const fail = (): void => {
      if (!this.#watches.has(fail)) return
      cancel()
      onBreak()
    }
    const poll = async (): Promise<void> => {
      while (this.#watches.has(fail)) {
        const entries = await this.#call<Entry[]>(via, ['changes', revision])
        revision = entries.at(-1)?.revision ?? revision
        if (this.#watches.has(fail)) onEntries(entries)
      }
    }
    this.#watches.add(fail)
    const cancelDirect = via === undefined ? this.#options.direct.watch(revision, onEntries, fail) : undefined
    if (via !== undefined) poll().catch(fail)
    return cancel
  }

  close(): void {
    this.#options.direct.close()
  }

  /** Tries the current route, and another if that fails or is slow. If both fail, it throws the first route's error. */
  async #callEither<Result>(request: Request): Promise<Result> {
    const { clock, patienceMs, candidates } = this.#options
    const via = this.#via
    if (via !== undefined) void this.#checkDirect(request)
    const first = this.#call<Result>(via, request)
    let isAnswered = false
    const answered = first.then(
      () => true,
      (error: unknown) => !hasCode(error, 'coordinator.unavailable'),
    )
    const noted = answered.then((value) => {
      isAnswered = value
    })
    const second = waitFor(clock, [noted], patienceMs).then(async () => {
      const others = candidates().filter(({ node }) => node !== via?.node)
      if (isAnswered || others.length === 0) return first
      const other = others[this.#attempts++ % others.length]
      const result = await this.#call<Result>(other, request)
      if (!isAnswered && this.#via === via) this.#useRoute(other)
      return result
    })
    return Promise.any([first, second]).catch(() => first)
  }

  async #checkDirect(request: Request): Promise<void> {
    if (this.#isCheckingDirect) return
    this.#isCheckingDirect = true
    await this.#callDirect(request).then(
      () => this.#useRoute(undefined),
      () => {},
    )
    this.#isCheckingDirect = false
  }

  #useRoute(via: Peer | undefined): void {
    const { report } = this.#options
    if (via === this.#via) return
    this.#via = via
    if (via === undefined) report('info', 'reaching the coordinator directly again', {})
    else report('warn', 'cannot reach the coordinator; a peer relays for this node', { peer: via.node! })
    for (const fail of this.#watches) fail()
  }

  #call<Result>(via: Peer | undefined, request: Request): Promise<Result> {
    if (via === undefined) return this.#callDirect(request) as Promise<Result>
    return this.#options
      .peers()
      .call<Result>(via, method, request)
      .catch((error: unknown) => {
        throw coordinatorErrors.unavailable({ endpoints: `node ${via.node}`, reason: messageOf(error) }, error)
      })
  }

  #callDirect(request: Request): Promise<unknown> {
    const { direct } = this.#options
    switch (request[0]) {
      case 'list':
        return direct.list(request[1])
      case 'swap':
        return direct.swap(request[1])
      case 'grant':
        return direct.grant(request[1])
      case 'changes':
        return this.#nextChanges(request[1])
      default:
        return direct[request[0]](request[1])
    }
  }

  /** Waits for the first changes after `revision`. Returns an empty list if none arrive within `patienceMs`. */
  #nextChanges(revision: number): Promise<readonly Entry[]> {
    const { direct, clock, patienceMs } = this.#options
    return new Promise((resolve, reject) => {
      const end = (entries: readonly Entry[]): void => {
        timer.cancel()
        cancel()
        resolve(entries)
      }
      const timer = clock.after(patienceMs, () => end([]), awaited)
      const cancel = direct.watch(
        revision,
        (entries) => entries.length > 0 && end(entries),
        () => reject(coordinatorErrors.unavailable({ endpoints: 'a peer', reason: 'its watch broke' })),
      )
    })
  }
}
