/**
 * Tracks the replicas during one simulation run: which are down and until when, and the resulting unavailability and
 * loss. Used by cluster-run.ts (the whole cluster) and rare.ts (one partition).
 *
 * Events must arrive in time order. The end of an outage is known when it starts, so no event queue is needed: each
 * event computes how long its partitions will be unavailable, and `#extend` adds only the time that is not yet counted.
 *
 * A restart applies to a whole node. A loss is tracked per replica, because replicas are rebuilt one at a time on other
 * nodes. Restarting a node that is already restarting, or losing a replica that is already lost, has no effect. Losses
 * and restarts are thus independent renewal processes, as closed-forms.ts assumes. A lost partition is unavailable
 * until a replica is back, as if it were restored at the re-replication rate.
 */

import type { Random } from '@orbitkv/base'
import { type ClusterModel, copySeconds, horizonSeconds, monthSeconds, nodeCountAt } from './model.ts'
import type { Placement } from './placement.ts'
import { exponential, unit } from './statistics.ts'

/**
 * The availability metrics. `read` and `write` need a quorum and a leader, `readQuorum` and `writeQuorum` need only a
 * quorum, and `data` needs one replica.
 */
export const measures = ['read', 'write', 'data', 'readQuorum', 'writeQuorum'] as const

const measureCount = measures.length
const gapMeasures = [measures.indexOf('read'), measures.indexOf('write')]

/** The state of one partition. `Replicas.situation` reuses the same object for each call. */
export interface Situation {
  /** The number of replicas that are not lost. */
  present: number
  /** The number of nodes that are not restarting. */
  running: number
  /** The number of replicas that are down, and how many of those are down because of a failure. */
  away: number
  unplanned: number
  /** When the earliest and the latest current outage end. */
  nextEnd: number
  lastEnd: number
}

export class Replicas {
  readonly placement: Placement
  /**
   * For each of `measures`: unavailable seconds summed over partitions, and seconds in which any partition was
   * unavailable.
   */
  readonly partitionSeconds = new Float64Array(measureCount)
  readonly clusterSeconds = new Float64Array(measureCount)
  /** For each of `measures`: how often the cluster stopped being fully available. */
  readonly clusterOutages = new Float64Array(measureCount)
  lostPartitions = 0
  /** The number of replicas visited by events, which counts against the work budget. */
  visits = 0

  readonly #model: ClusterModel
  readonly #random: Random
  readonly #horizon: number
  readonly #copySecondsOfMonth: number[] = []
  /** For each of `measures`: the number of replicas that must be down to make a partition unavailable. */
  readonly #downMin: readonly number[]
  /** True if one replica being down is enough to fail some measure, so that even isolated outages must be counted. */
  readonly #isOneTooFew: boolean
  readonly #replicaLostUntil: Float64Array
  readonly #nodeRestartsUntil: Float64Array
  readonly #nodeUpgradesUntil: Float64Array
  readonly #partitionUntil: readonly Float64Array[]
  readonly #clusterUntil = new Float64Array(measureCount)
  readonly #isLost: Uint8Array
  readonly #leaderOf: Uint8Array
  readonly #ends: Float64Array
  readonly #situation: Situation = { present: 0, running: 0, away: 0, unplanned: 0, nextEnd: 0, lastEnd: 0 }
  #lastEnd = 0

  /** `nodeCountMax` is the largest node count that the placement will reach. */
  constructor(model: ClusterModel, placement: Placement, nodeCountMax: number, random: Random) {
    const { replicationFactor } = model
    this.#model = model
    this.placement = placement
    this.#random = random
    this.#horizon = horizonSeconds(model)
    for (let at = 0; at <= this.#horizon; at += monthSeconds)
      this.#copySecondsOfMonth.push(copySeconds(model, nodeCountAt(model, at + 1)))
    const quorumOf = { read: model.readQuorum, write: model.writeQuorum, data: 1 }
    const quorums = [quorumOf.read, quorumOf.write, quorumOf.data, quorumOf.read, quorumOf.write]
    this.#downMin = quorums.map((quorum) => replicationFactor - quorum + 1)
    this.#isOneTooFew = this.#downMin.includes(1)
    this.#replicaLostUntil = new Float64Array(placement.nodeOf.length)
    this.#nodeRestartsUntil = new Float64Array(nodeCountMax)
    this.#nodeUpgradesUntil = new Float64Array(nodeCountMax)
    this.#partitionUntil = measures.map(() => new Float64Array(placement.partitionCount))
    this.#isLost = new Uint8Array(placement.partitionCount)
    this.#leaderOf = Uint8Array.from(
      { length: placement.partitionCount },
      (_, partition) => partition % replicationFactor,
    )
    this.#ends = new Float64Array(replicationFactor)
  }

  /** Clears outages and their totals for another run with the same placement. */
  reset(): void {
    const arrays = [this.partitionSeconds, this.clusterSeconds, this.clusterOutages, this.#clusterUntil]
    const absences = [this.#replicaLostUntil, this.#nodeRestartsUntil, this.#nodeUpgradesUntil, this.#isLost]
    for (const array of [...arrays, ...absences, ...this.#partitionUntil]) array.fill(0)
    this.lostPartitions = 0
    this.#lastEnd = 0
  }

  isRestarting = (node: number, at: number): boolean => this.#nodeRestartsUntil[node]! > at
  isLost = (replica: number, at: number): boolean => this.#replicaLostUntil[replica]! > at
  isUp = (replica: number, at: number): boolean => this.endOfAbsence(replica) <= at

  /** Returns when a replica's current outage ends. If the replica is up, the result is not in the future. */
  endOfAbsence(replica: number): number {
    const node = this.placement.nodeOf[replica]!
    return Math.max(this.#replicaLostUntil[replica]!, this.#nodeRestartsUntil[node]!, this.#nodeUpgradesUntil[node]!)
  }

  /** Summarizes the replicas. Valid only for a single partition with one replica per node. */
  situation(at: number): Situation {
    const now = this.#situation
    now.present = now.running = now.away = now.unplanned = 0
    now.nextEnd = Infinity
    now.lastEnd = at
    for (let node = 0; node < this.placement.nodeCount; node++) {
      const lost = this.#replicaLostUntil[node]!
      const restarts = this.#nodeRestartsUntil[node]!
      const upgrades = this.#nodeUpgradesUntil[node]!
      if (lost <= at) now.present++
      else now.nextEnd = Math.min(now.nextEnd, lost)
      if (restarts <= at) now.running++
      else now.nextEnd = Math.min(now.nextEnd, restarts)
      if (upgrades > at) now.nextEnd = Math.min(now.nextEnd, upgrades)
      const end = Math.max(lost, restarts, upgrades)
      if (end <= at) continue
      now.away++
      if (lost > at || restarts > at) now.unplanned++
      now.lastEnd = Math.max(now.lastEnd, end)
    }
    return now
  }

  /** Simulates a failure after which the node restarts with its data. */
  restart(node: number, at: number): void {
    if (this.isRestarting(node, at)) return
    const seconds = this.#model.restartSeconds
    const end = at + (this.#model.durations === 'fixed' ? seconds : exponential(this.#random, seconds))
    this.#nodeRestartsUntil[node] = end
    const wasQuiet = this.#lastEnd <= at
    this.#lastEnd = Math.max(this.#lastEnd, end)
    const replicas = this.placement.replicasOf[node]!
    this.visits += replicas.length
    for (const replica of replicas) {
      const partition = Math.floor(replica / this.#model.replicationFactor)
      if (!wasQuiet || this.#isOneTooFew) this.#noteAbsence(partition, at)
      this.#noteLeader(partition, replica, at, end)
    }
  }

  /**
   * Restarts a node for an upgrade. Its leaderships are transferred beforehand and returned afterwards, so this usually
   * causes no unavailability.
   */
  upgrade(node: number, at: number): void {
    const end = at + this.#model.upgradeRestartSeconds
    this.#nodeUpgradesUntil[node] = end
    const wasQuiet = this.#lastEnd <= at
    this.#lastEnd = Math.max(this.#lastEnd, end)
    if (wasQuiet && !this.#isOneTooFew) return
    const replicas = this.placement.replicasOf[node]!
    this.visits += replicas.length
    for (const replica of replicas) this.#noteAbsence(Math.floor(replica / this.#model.replicationFactor), at)
  }

  /** Simulates a failure that destroys the node's data. */
  lose(node: number, at: number): void {
    const model = this.#model
    const wasQuiet = this.#lastEnd <= at
    const copyingSeconds = this.#copySecondsOfMonth[Math.floor(at / monthSeconds)]!
    const replicas = this.placement.replicasOf[node]!
    this.visits += replicas.length
    for (const replica of replicas) {
      if (this.isLost(replica, at)) continue
      const wasUp = this.isUp(replica, at)
      // The replica's position in the node's rebuild order is random.
      const seconds =
        model.durations === 'fixed'
          ? model.detectionSeconds + copyingSeconds * unit(this.#random)
          : exponential(this.#random, model.detectionSeconds + copyingSeconds / 2)
      const end = at + seconds
      this.#replicaLostUntil[replica] = end
      this.#lastEnd = Math.max(this.#lastEnd, end)
      const partition = Math.floor(replica / model.replicationFactor)
      if (!wasQuiet || model.replicationFactor === 1) this.#noteLoss(partition, at)
      if (!wasQuiet || this.#isOneTooFew) this.#noteAbsence(partition, at)
      if (wasUp) this.#noteLeader(partition, replica, at, end)
    }
  }

  #noteLoss(partition: number, at: number): void {
    const first = partition * this.#model.replicationFactor
    for (let i = 0; i < this.#model.replicationFactor; i++) if (!this.isLost(first + i, at)) return
    if (this.#isLost[partition] === 0) this.lostPartitions++
    this.#isLost[partition] = 1
  }

  /** Records how long a partition will have too few replicas up, given the outages so far. */
  #noteAbsence(partition: number, at: number): void {
    const downMin = this.#downMin
    const { replicationFactor } = this.#model
    const ends = this.#ends
    let count = 0
    for (let i = 0; i < replicationFactor; i++) {
      const end = this.endOfAbsence(partition * replicationFactor + i)
      if (end <= at) continue
      // Sort by descending end time: at least k replicas are down until the k-th entry.
      let index = count++
      for (; index > 0 && ends[index - 1]! < end; index--) ends[index] = ends[index - 1]!
      ends[index] = end
    }
    for (let measure = 0; measure < measureCount; measure++)
      if (count >= downMin[measure]!) this.#extend(measure, partition, at, ends[downMin[measure]! - 1]!)
  }

  /** If the replica was the leader, picks a new one and counts the failover time as unavailable. */
  #noteLeader(partition: number, replica: number, at: number, end: number): void {
    const { hasLeaders, replicationFactor, detectionSeconds, failoverSeconds } = this.#model
    const first = partition * replicationFactor
    if (!hasLeaders || this.#leaderOf[partition] !== replica - first) return
    const start = this.#random.below(replicationFactor)
    for (let i = 0; i < replicationFactor; i++) {
      const other = (start + i) % replicationFactor
      if (!this.isUp(first + other, at)) continue
      this.#leaderOf[partition] = other
      break
    }
    const gapEnd = Math.min(end, at + detectionSeconds + failoverSeconds)
    for (const measure of gapMeasures) this.#extend(measure, partition, at, gapEnd)
  }

  /** Marks a partition unavailable from `at` until `end`, adding only time that is not already counted. */
  #extend(measure: number, partition: number, at: number, end: number): void {
    const until = Math.min(end, this.#horizon)
    const partitionUntil = this.#partitionUntil[measure]!
    const known = partitionUntil[partition]!
    if (until > known) {
      this.partitionSeconds[measure]! += until - Math.max(at, known)
      partitionUntil[partition] = until
    }
    const clusterKnown = this.#clusterUntil[measure]!
    if (until <= clusterKnown) return
    if (clusterKnown < at || clusterKnown === 0) this.clusterOutages[measure]!++
    this.clusterSeconds[measure]! += until - Math.max(at, clusterKnown)
    this.#clusterUntil[measure] = until
  }
}
