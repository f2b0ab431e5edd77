/**
 * Connects a worker to every shard: to its own shards within its thread, and to other workers' shards over a link.
 *
 * Invariant: every worker adds its servers before any worker accepts clients, so a connection always finds its server.
 */

import { assert } from '@orbitkv/base'
import type { Connection } from '@orbitkv/runtime'
import { type Doorbell, Link } from './link.ts'
import { loopback } from './loopback.ts'
import { newRing, type RingMemory } from './ring.ts'

/** The shared memory between each pair of workers: `rings[from][to]`. */
export type Rings = readonly (readonly (RingMemory | undefined)[])[]

/** The size of one ring, which is many times the commands and replies of a typical turn. */
const ringBytes = 1024 * 1024

export function newRings(workerCount: number, bytes: number = ringBytes): Rings {
  return Array.from({ length: workerCount }, (_, from) =>
    Array.from({ length: workerCount }, (_, to) => (from === to ? undefined : newRing(bytes))),
  )
}

/** A shard's server, which accepts lanes. */
interface LaneServer {
  acceptLane(connection: Connection, shard: number): void
}

export interface CrossingOptions {
  readonly worker: number
  /** The shards of each worker. */
  readonly shards: readonly (readonly number[])[]
  readonly rings: Rings
  /** Returns the doorbell to another worker. */
  readonly doorbell: (worker: number) => Doorbell
  /** Schedules `run` to run soon, after other pending work. */
  readonly later: (run: () => void) => void
}

export class Crossing {
  readonly #servers = new Map<number, LaneServer>()
  readonly #links: (Link | undefined)[]
  readonly #workerOf: number[] = []
  readonly #worker: number

  constructor({ worker, shards, rings, doorbell, later }: CrossingOptions) {
    this.#worker = worker
    shards.forEach((owned, its) => {
      for (const shard of owned) this.#workerOf[shard] = its
    })
    this.#links = shards.map((_, other) => {
      const incoming = rings[other]?.[worker]
      const outgoing = rings[worker]?.[other]
      if (incoming === undefined || outgoing === undefined) return undefined
      return new Link({
        incoming,
        outgoing,
        doorbell: doorbell(other),
        isFirst: worker < other,
        onConnection: (shard, connection) => this.#server(shard).acceptLane(connection, shard),
        later,
      })
    })
  }

  addServer(shard: number, server: LaneServer): void {
    this.#servers.set(shard, server)
  }

  connect(shard: number): Connection {
    const worker = this.#workerOf[shard]
    if (worker === this.#worker) {
      const [ours, theirs] = loopback()
      this.#server(shard).acceptLane(theirs, shard)
      return ours
    }
    const link = this.#links[worker]
    assert(link !== undefined, 'every other worker has a link')
    return link.connect(shard)
  }

  #server(shard: number): LaneServer {
    const server = this.#servers.get(shard)
    assert(server !== undefined, 'a shard of this worker has its server')
    return server
  }
}
