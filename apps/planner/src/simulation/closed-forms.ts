/**
 * Analytic results for one partition: the probability of losing all replicas, from a Markov chain, and availability,
 * from the binomial distribution. They validate the simulation and are reported next to its results.
 *
 * Both assume independent replicas. The chain also assumes exponential durations; availability depends only on their
 * means.
 */

import { assert } from '@orbitkv/base'
import {
  type ClusterModel,
  choose,
  failuresPerSecond,
  horizonSeconds,
  lostSecondsMean,
  monthSeconds,
  nodeCountAt,
  upgradeBatches,
  yearSeconds,
} from './model.ts'

export interface GroupRates {
  readonly replicas: number
  /** The failure rate of a live replica, and the repair rate of a lost one. */
  readonly lossesPerSecond: number
  readonly repairsPerSecond: number
}

/**
 * Mean time to data loss (MTTDL), starting with all replicas present. Solves the absorbing birth-death chain one state
 * at a time. See Gibson 1992 and, for the metric's limits, Greenan, Plank and Wylie, Mean Time to Meaningless,
 * HotStorage 2010.
 */
export function meanSecondsToLoss({ replicas, lossesPerSecond, repairsPerSecond }: GroupRates): number {
  let total = 0
  let step = 0
  for (let lost = 0; lost < replicas; lost++) {
    const down = (replicas - lost) * lossesPerSecond
    step = 1 / down + ((lost * repairsPerSecond) / down) * step
    total += step
  }
  return total
}

type Matrix = number[][]

function multiply(one: Matrix, other: Matrix): Matrix {
  return one.map((row) => row.map((_, column) => row.reduce((sum, value, k) => sum + value * other[k][column]!, 0)))
}

/**
 * The chain's transition matrix over `seconds`. The last state, with all replicas lost, is absorbing.
 *
 * Uses uniformization (Jensen 1953, Grassmann 1977) over a step with at most one expected transition, then repeated
 * squaring. This only adds and multiplies positive numbers, so even a probability of 1e-30 keeps its precision.
 */
function transitions({ replicas, lossesPerSecond, repairsPerSecond }: GroupRates, seconds: number): Matrix {
  const size = replicas + 1
  const fastest = replicas * Math.max(lossesPerSecond, repairsPerSecond)
  const doublings = Math.max(0, Math.ceil(Math.log2(fastest * seconds || 1)))
  const jumps = (fastest * seconds) / 2 ** doublings
  const jump: Matrix = Array.from({ length: size }, (_, lost) => {
    const row = new Array<number>(size).fill(0)
    const down = lost === replicas ? 0 : ((replicas - lost) * lossesPerSecond) / fastest
    const up = lost === replicas ? 0 : (lost * repairsPerSecond) / fastest
    if (lost < replicas) row[lost + 1] = down
    if (lost > 0) row[lost - 1] = up
    row[lost] = Math.max(0, 1 - down - up)
    return row
  })
  let power: Matrix = jump.map((row, i) => row.map((_, k) => (i === k ? 1 : 0)))
  let sum: Matrix = power.map((row) => row.map((value) => value * Math.exp(-jumps)))
  let weight = Math.exp(-jumps)
  // Sum the Poisson series. Losing all replicas takes at least `replicas` transitions, so earlier terms contribute
  // nothing to that probability. With jumps <= 1, the error after 30 more terms is negligible.
  for (let n = 1; n <= replicas + 30; n++) {
    power = multiply(power, jump)
    weight *= jumps / n
    sum = sum.map((row, i) => row.map((value, k) => value + weight * power[i][k]!))
  }
  for (let i = 0; i < doublings; i++) {
    const squared = multiply(sum, sum)
    // Renormalize each row by adjusting its largest entry, so that small entries keep their precision.
    for (const row of squared) {
      const largest = row.indexOf(Math.max(...row))
      row[largest] = row[largest]! + (1 - row.reduce((total, value) => total + value, 0))
    }
    sum = squared
  }
  return sum
}

/** The probability that all replicas of a group are lost at the same time within `seconds`. */
export function groupLossProbability(rates: GroupRates, seconds: number): number {
  return transitions(rates, seconds)[0]![rates.replicas]!
}

export const groupRatesAt = (model: ClusterModel, nodeCount: number): GroupRates => ({
  replicas: model.replicationFactor,
  lossesPerSecond: failuresPerSecond(model) * model.permanentShare,
  repairsPerSecond: 1 / lostSecondsMean(model, nodeCount),
})

/**
 * The probability that a given partition is lost within the simulated period. A growing cluster is stepped month by
 * month.
 */
export function partitionLossProbability(model: ClusterModel): number {
  const seconds = horizonSeconds(model)
  if (failuresPerSecond(model) * model.permanentShare === 0) return 0
  const nodeCountLast = nodeCountAt(model, seconds)
  // With instant repair, data can be lost only if there is a single replica.
  if (lostSecondsMean(model, nodeCountLast) === 0 && model.replicationFactor > 1) return 0
  if (nodeCountLast === model.nodeCount || model.replicationFactor === 1)
    return groupLossProbability(chainRates(model, model.nodeCount), seconds)
  let state: Matrix = [Array.from({ length: model.replicationFactor + 1 }, (_, lost) => (lost === 0 ? 1 : 0))]
  for (let from = 0; from < seconds; from += monthSeconds) {
    const rates = chainRates(model, nodeCountAt(model, from + 1))
    state = [multiplyRow(state[0]!, transitions(rates, Math.min(monthSeconds, seconds - from)))]
  }
  return state[0]![model.replicationFactor]!
}

/**
 * Returns the Markov chain's rates. A lone replica is never repaired, so its repair rate, which could be infinite, is
 * set to zero.
 */
const chainRates = (model: ClusterModel, nodeCount: number): GroupRates => {
  const rates = groupRatesAt(model, nodeCount)
  return model.replicationFactor === 1 ? { ...rates, repairsPerSecond: 0 } : rates
}

const multiplyRow = (row: number[], matrix: Matrix): number[] =>
  row.map((_, column) => row.reduce((sum, value, k) => sum + value * matrix[k]![column]!, 0))

/** The probability of at least `least` successes in `count` independent trials, each with probability `share`. */
export function binomialAtLeast(count: number, least: number, share: number): number {
  let total = 0
  for (let hits = Math.max(0, least); hits <= count; hits++)
    total += choose(count, hits) * share ** hits * (1 - share) ** (count - hits)
  return total
}

/**
 * The fraction of time that a replica is down because of failures. Restarts and data losses are treated as independent
 * renewal processes.
 */
export function replicaUnavailability(model: ClusterModel, nodeCount = model.nodeCount): number {
  const away = (share: number, seconds: number) => {
    const load = failuresPerSecond(model) * share * seconds
    return load / (1 + load)
  }
  const restart = away(1 - model.permanentShare, model.restartSeconds)
  const lost = away(model.permanentShare, lostSecondsMean(model, nodeCount))
  return restart + lost - restart * lost
}

/**
 * The steady-state fraction of time that a partition has fewer than `quorum` replicas up. The number that are down for
 * an upgrade is hypergeometric, and failures among the rest are binomial. Ignores growth and leader failover.
 */
export function quorumUnavailability(model: ClusterModel, quorum: number): number {
  const { replicationFactor: replicas, nodeCount, upgradeNodesAtOnce } = model
  assert(quorum <= replicas, 'a quorum does not exceed the replica count')
  const away = replicaUnavailability(model)
  const downMin = replicas - quorum + 1
  const perUpgradeSeconds = upgradeBatches(model, nodeCount) * model.upgradeRestartSeconds
  const upgrading = (perUpgradeSeconds * model.upgradesPerYear) / yearSeconds
  let during = 0
  for (let planned = 0; planned <= Math.min(replicas, upgradeNodesAtOnce); planned++) {
    const ways = choose(upgradeNodesAtOnce, planned) * choose(nodeCount - upgradeNodesAtOnce, replicas - planned)
    const chance = ways / choose(nodeCount, replicas)
    during += chance * binomialAtLeast(replicas - planned, downMin - planned, away)
  }
  return (1 - upgrading) * binomialAtLeast(replicas, downMin, away) + upgrading * during
}

/** The fraction of time that a partition has no leader because its leader failed; 0 in a leaderless model. */
export function leaderGapShare(model: ClusterModel): number {
  if (!model.hasLeaders) return 0
  const gapSeconds = model.detectionSeconds + model.failoverSeconds
  const afterRestart = (1 - model.permanentShare) * Math.min(gapSeconds, model.restartSeconds)
  return failuresPerSecond(model) * (afterRestart + model.permanentShare * gapSeconds)
}
