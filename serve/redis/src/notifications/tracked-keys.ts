/**
 * The in-memory tracking table: for each key, the clients that have read it since its last invalidation.
 *
 * Invariant: a client stays in a key's row until the row is removed to send the invalidation. Clients are stored by ID, so a
 * disconnected client retains no other memory. `bytes` is the approximate size of all rows.
 */

import { SplitMap } from '@orbitkv/base'

/** The approximate size of a row excluding its key, and of each client after the first. */
const rowBytes = 150
const clientBytes = 50

interface Row {
  readonly key: string
  older: Row | undefined
  newer: Row | undefined
  /** A single client, the common case, is stored as a bare number. */
  clients: number | Set<number>
  /** The revision at which the key was read; the oldest, if there are several readers. */
  revision: number
}

export class TrackedKeys {
  #rows = new SplitMap<string, Row>()
  #oldest: Row | undefined
  #newest: Row | undefined
  /** The total number of client entries in all rows. */
  #clients = 0
  #bytes = 0

  get keys(): number {
    return this.#rows.size
  }

  get clients(): number {
    return this.#clients
  }

  get bytes(): number {
    return this.#bytes
  }

  has(key: string): boolean {
    return this.#rows.get(key) !== undefined
  }

  /** Records that a client read a key at `revision`. The caller must ensure that later writes get a later revision. */
  add(key: string, client: number, revision: number): void {
    const row = this.#rows.get(key)
    if (row === undefined) {
      const older = this.#newest
      this.#newest = { key, older, newer: undefined, clients: client, revision }
      if (older === undefined) this.#oldest = this.#newest
      else older.newer = this.#newest
      this.#rows.set(key, this.#newest)
      this.#clients++
      this.#bytes += rowBytes + key.length
    } else if (row.clients === client) row.revision = revision
    else this.#addTo(row, client)
  }

  #addTo(row: Row, client: number): void {
    if (typeof row.clients === 'number') row.clients = new Set([row.clients])
    if (row.clients.has(client)) return
    row.clients.add(client)
    this.#clients++
    this.#bytes += clientBytes
  }

  /**
   * Removes the row of a key that changed at `revision`, and returns its clients. If they all read the key at or after
   * that revision, it keeps the row and returns no clients.
   */
  take(key: string, revision = Number.POSITIVE_INFINITY): Iterable<number> {
    const row = this.#rows.get(key)
    if (row === undefined || row.revision >= revision) return []
    const clients = typeof row.clients === 'number' ? [row.clients] : [...row.clients]
    this.#rows.delete(key)
    if (row.older === undefined) this.#oldest = row.newer
    else row.older.newer = row.newer
    if (row.newer === undefined) this.#newest = row.older
    else row.newer.older = row.older
    this.#clients -= clients.length
    this.#bytes -= rowBytes + key.length + (clients.length - 1) * clientBytes
    return clients
  }

  /** The key of the oldest row. */
  get oldest(): string | undefined {
    return this.#oldest?.key
  }

  clear(): void {
    this.#rows = new SplitMap()
    this.#oldest = this.#newest = undefined
    this.#clients = this.#bytes = 0
  }
}
