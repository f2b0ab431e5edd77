/**
 * Reads pages of watch events from the shard, for feed.ts and catch-up.ts. It waits while there is no leader, so
 * watches stay open.
 *
 * Invariant: a page is returned only after every stream has been authorized against users and roles that are at least
 * as recent as the page. A stream therefore never gets an event that was written after it lost the right to read that
 * key.
 */

import { type Backend, isLeaderless, type Output } from '../api/backend.ts'
import type { EventQuery } from '../shard/event-log.ts'

export interface AuthorizedStream {
  /** Ends the stream if its caller may no longer read a watched range. Rejects if the check cannot be made. */
  reauthorize(): Promise<void>
}

const checksInFlightMax = 256
const retryMs = 100

export class EventReader {
  readonly #backend: Backend
  readonly #streams = new Set<AuthorizedStream>()
  readonly #unchecked = new Set<AuthorizedStream>()
  /** The last version of the users and roles that the shard reported. */
  #accessVersion: string | undefined
  #checking: Promise<void> | undefined

  constructor(backend: Backend) {
    this.#backend = backend
  }

  /** Registers a stream. Call it for each new watcher, with the version of the users and roles that authorized it. */
  add(stream: AuthorizedStream, accessVersion: string): void {
    this.#streams.add(stream)
    if (accessVersion !== this.#accessVersion) this.#unchecked.add(stream)
  }

  delete(stream: AuthorizedStream): void {
    this.#streams.delete(stream)
    this.#unchecked.delete(stream)
  }

  /**
   * Reads a page. Resolves to undefined if no leader has answered for a while, in which case the caller may try again.
   */
  async read(query: EventQuery): Promise<Output<'events'> | undefined> {
    try {
      const page = await this.#backend.call('events', query, 'server')
      if (page.accessVersion !== undefined) await this.#authorize(page.accessVersion)
      return page
    } catch (error) {
      if (!isLeaderless(error)) throw error
      await this.#backend.clock.sleep(retryMs)
      return undefined
    }
  }

  async #authorize(accessVersion: string): Promise<void> {
    if (accessVersion !== this.#accessVersion) for (const stream of this.#streams) this.#unchecked.add(stream)
    this.#accessVersion = accessVersion
    while (this.#checking !== undefined || this.#unchecked.size > 0) {
      this.#checking ??= this.#checkSome().finally(() => {
        this.#checking = undefined
      })
      await this.#checking
    }
  }

  async #checkSome(): Promise<void> {
    const checks = [...this.#unchecked].slice(0, checksInFlightMax).map((stream) => {
      this.#unchecked.delete(stream)
      return stream.reauthorize().catch((error: unknown) => {
        if (this.#streams.has(stream)) this.#unchecked.add(stream)
        throw error
      })
    })
    await Promise.allSettled(checks)
    await Promise.all(checks)
  }
}
