/**
 * Which clients have read which keys since they were last told of a change: a table of keys, in memory.
 *
 * What must hold: a client is in the row of a key it has read until somebody takes the row out, to tell it; `bytes` is what all rows take,
 * about. Clients stand there by their number, so that one who is gone takes no more memory than that.
 */

/** What a row takes beside its key, and each client in it beyond the first, about. */
const rowBytes = 150
const clientBytes = 50

interface Row {
  /** One alone is a number: most keys have no other. */
  clients: number | Set<number>
  /** The state in which they have read it, or the oldest of several. */
  revision: number
}

export class TrackedKeys {
  /** The one that has stood there longest first. */
  readonly #rows = new Map<string, Row>()
  /** Clients in all rows. */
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

  /** A client has read a key in the state of a revision, which nothing joins any more. */
  add(key: string, client: number, revision: number): void {
    const row = this.#rows.get(key)
    if (row === undefined) {
      this.#rows.set(key, { clients: client, revision })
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

  /** Takes out the row of a key that has changed in a revision; returns who was in it. Nobody is where all have read the key since. */
  take(key: string, revision = Number.POSITIVE_INFINITY): Iterable<number> {
    const row = this.#rows.get(key)
    if (row === undefined || row.revision >= revision) return []
    const clients = typeof row.clients === 'number' ? [row.clients] : [...row.clients]
    this.#rows.delete(key)
    this.#clients -= clients.length
    this.#bytes -= rowBytes + key.length + (clients.length - 1) * clientBytes
    return clients
  }

  /** The key that has stood there longest. */
  get oldest(): string | undefined {
    for (const key of this.#rows.keys()) return key
    return undefined
  }

  clear(): void {
    this.#rows.clear()
    this.#clients = this.#bytes = 0
  }
}
