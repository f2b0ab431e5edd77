/**
 * What the workers of a node tell each other through shared memory. Each cell has one writer, except the counters.
 *
 *   u32 cluster version | u32 bytes moved | u32 reports of progress | u32 reports of writes
 *   u32 peer port of each worker | u32 verdict of each worker | u8 flags of each shard id
 */

/** A worker's view of its replica of a shard, as of its last tick. */
export interface ReplicaState {
  readonly isHealthy: boolean
  /** Whether it answers calls. */
  readonly isHosted: boolean
  /** Whether it leads or hears its leader. Undefined unless it is healthy and part of the shard. */
  readonly hasLeader: boolean | undefined
}

const versionCell = 0
const bytesMovedCell = 1
const progressCell = 2
const writesCell = 3
const firstPortCell = 4
const shardIdCount = 2 ** 16
const flags = { healthy: 1, hosted: 2, withLeader: 4, withoutLeader: 8 }

export class WorkerState {
  readonly memory: SharedArrayBuffer
  readonly workerCount: number
  readonly #cells: Uint32Array
  readonly #shards: Uint8Array

  /** Creates the state, or attaches to the `memory` that another thread has created. */
  constructor(workerCount: number, memory?: SharedArrayBuffer) {
    const cellCount = firstPortCell + 2 * workerCount
    this.workerCount = workerCount
    this.memory = memory ?? new SharedArrayBuffer(4 * cellCount + shardIdCount)
    this.#cells = new Uint32Array(this.memory, 0, cellCount)
    this.#shards = new Uint8Array(this.memory, 4 * cellCount)
  }

  /** The cluster version that node.json durably has. 0 until the node has joined. */
  get clusterVersion(): number {
    return Atomics.load(this.#cells, versionCell)
  }

  set clusterVersion(version: number) {
    Atomics.store(this.#cells, versionCell, version)
  }

  /** Counts bytes that were sent to new replicas, and returns the total of all workers modulo 2^32. */
  addBytesMoved(bytes: number): number {
    return (Atomics.add(this.#cells, bytesMovedCell, bytes) + bytes) >>> 0
  }

  /** Counts reports of progress from the opening of replicas, and returns the total of all workers. */
  addOpeningProgress(reports: number): number {
    return Atomics.add(this.#cells, progressCell, reports) + reports
  }

  /** Counts the reports that a worker's replicas have changed, and returns the total of all workers. */
  addWriteReports(reports: number): number {
    return Atomics.add(this.#cells, writesCell, reports) + reports
  }

  /** 0 until that worker listens. */
  portOf(worker: number): number {
    return Atomics.load(this.#cells, firstPortCell + worker)
  }

  setPort(worker: number, port: number): void {
    Atomics.store(this.#cells, firstPortCell + worker, port)
  }

  /** The worker's verdict as `packVerdict` encodes it. It is 0 for a sound worker without problems. */
  verdictOf(worker: number): number {
    return Atomics.load(this.#cells, firstPortCell + this.workerCount + worker)
  }

  setVerdict(worker: number, verdict: number): void {
    Atomics.store(this.#cells, firstPortCell + this.workerCount + worker, verdict)
  }

  replica(shard: number): ReplicaState {
    const bits = Atomics.load(this.#shards, shard)
    const has = (flag: number): boolean => (bits & flag) !== 0
    return {
      isHealthy: has(flags.healthy),
      isHosted: has(flags.hosted),
      hasLeader: has(flags.withLeader | flags.withoutLeader) ? has(flags.withLeader) : undefined,
    }
  }

  setReplica(shard: number, { isHealthy, isHosted, hasLeader }: ReplicaState): void {
    const leader = hasLeader === undefined ? 0 : hasLeader ? flags.withLeader : flags.withoutLeader
    Atomics.store(this.#shards, shard, (isHealthy ? flags.healthy : 0) | (isHosted ? flags.hosted : 0) | leader)
  }
}
