/**
 * One view of the coordinator for a whole node: worker 0 watches the coordinator, and the other workers read and watch
 * worker 0's copy. They write to the coordinator directly. They also read directly while worker 0 is stalled or
 * refuses, so that it delays no election, and while a peer relays for the node, because each worker finds the route for
 * its writes by reading.
 *
 * A listing through worker 0 is linearizable, because worker 0 refreshes its copy first.
 */

import type { Coordinator, Entry, Listing, Metadata, Swap } from '@orbitkv/coordination'
import { type Clock, Sleeper } from '@orbitkv/runtime'
import type { Peers } from '@orbitkv/transport'
import { waitFor } from './election.ts'
import type { RelayedCoordinator } from './relay.ts'

const listMethod = 'worker.records'
const changesMethod = 'worker.changes'

/** A revision means something only within one `Metadata.generation` of worker 0. */
type Position = readonly [generation: number | undefined, revision: number | undefined]

export interface NodeViewOptions {
  readonly direct: RelayedCoordinator
  readonly clock: Clock
  readonly callFirstWorker: <Result>(method: string, body: unknown) => Promise<Result>
  /** How long worker 0 may take to answer. */
  readonly patienceMs: number
}

/** Serves worker 0's copy to the other workers. */
export function serveNodeView(metadata: Metadata, peers: Peers, { direct, clock, patienceMs }: NodeViewOptions): void {
  const pollers = new Sleeper(clock)
  metadata.onChange(() => pollers.wake())
  peers.handle(listMethod, async ([generation, after]: Position): Promise<[number, Listing] | undefined> => {
    await metadata.refresh()
    if (direct.isRelayed) return undefined
    return [metadata.generation, metadata.listing(generation === metadata.generation ? after : undefined)]
  })
  peers.handle(changesMethod, async ([generation, after]: Position): Promise<Listing | undefined> => {
    const isValid = (): boolean => metadata.isWatching && generation === metadata.generation
    if (isValid() && metadata.completeRevision <= after!) await pollers.sleep(patienceMs)
    if (!isValid()) return undefined
    const { entries, revision } = metadata.listing(after)
    // Worker 0's own swaps enter its copy ahead of earlier changes, so they are withheld until those arrive.
    return { entries: entries.filter((entry) => entry.revision <= revision), revision }
  })
}

/** The coordinator as every worker other than worker 0 sees it. */
export class NodeView implements Coordinator {
  /** Whether the last watch was on worker 0's copy. Such a watch cannot stall, since it has a deadline. */
  isShared = false
  readonly #options: NodeViewOptions
  /** Worker 0's generation at the last listing. Undefined if that listing came directly from the coordinator. */
  #generation: number | undefined

  constructor(options: NodeViewOptions) {
    this.#options = options
  }

  async list(after?: number): Promise<Listing> {
    const { direct, patienceMs } = this.#options
    const position: Position = [this.#generation, after]
    const reply = direct.isRelayed ? undefined : await this.#ask<[number, Listing]>(listMethod, position, patienceMs)
    const listing = reply?.[1] ?? (await direct.list(this.#generation === undefined ? after : undefined))
    this.#generation = reply?.[0]
    return listing
  }

  watch(revision: number, onEntries: (entries: readonly Entry[]) => void, onBreak: () => void): () => void {
    const { direct, patienceMs } = this.#options
    const generation = this.#generation
    this.isShared = generation !== undefined
    if (!this.isShared) return direct.watch(revision, onEntries, onBreak)
    let isCancelled = false
    const poll = async (): Promise<void> => {
      while (!isCancelled) {
        const changes = await this.#ask<Listing>(changesMethod, [generation, revision], 2 * patienceMs)
        if (isCancelled) return
        if (changes === undefined) return onBreak()
        revision = Math.max(revision, changes.revision)
        onEntries(changes.entries)
      }
    }
    void poll()
    return () => {
      isCancelled = true
    }
  }

  swap(swap: Swap): Promise<number | undefined> {
    return this.#options.direct.swap(swap)
  }

  grant(ttlMs: number): Promise<string> {
    return this.#options.direct.grant(ttlMs)
  }

  renew(lease: string): Promise<boolean> {
    return this.#options.direct.renew(lease)
  }

  revoke(lease: string): Promise<void> {
    return this.#options.direct.revoke(lease)
  }

  close(): void {
    this.#options.direct.close()
  }

  /** Undefined if worker 0 fails or does not answer in time. */
  async #ask<Result>(method: string, position: Position, timeoutMs: number): Promise<Result | undefined> {
    let result: Result | undefined
    const call = async (): Promise<void> => {
      result = await this.#options.callFirstWorker<Result>(method, position)
    }
    await waitFor(this.#options.clock, [call()], timeoutMs)
    return result
  }
}
