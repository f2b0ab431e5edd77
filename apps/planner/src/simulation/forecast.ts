/**
 * Estimates a cluster's availability and probability of data loss, with confidence intervals, and compares availability
 * with a target. Combines whole-cluster runs, importance sampling of one partition, and closed-form results. The same
 * model and seed always give the same forecast.
 */

import { Random } from '@orbitkv/base'
import {
  groupRatesAt,
  leaderGapShare,
  meanSecondsToLoss,
  partitionLossProbability,
  quorumUnavailability,
} from './closed-forms.ts'
import { runCluster } from './cluster-run.ts'
import { simulationErrors } from './errors.ts'
import {
  type ClusterModel,
  type ClusterModelInput,
  choose,
  clusterModel,
  copysetCount,
  failuresPerSecond,
  horizonSeconds,
  nodeCountAt,
  yearSeconds,
} from './model.ts'
import { estimatePartition, type RareEstimates } from './rare.ts'
import { measures } from './replicas.ts'
import { complement, type Estimate, meanInterval, wilsonInterval } from './statistics.ts'

export interface SimulationOptions {
  readonly seed: number
  /** The required availability, such as 0.9999. */
  readonly targetAvailability?: number
  /** The number of single-partition histories to draw for importance sampling. The error falls with its square root. */
  readonly paths?: number
  /** The work budget for whole-cluster runs, counted in replicas visited. There are always 4 to 400 runs. */
  readonly visitsMax?: number
}

/**
 * Whether the availability meets the target. It is `undecided` if the confidence interval contains the target; raising
 * `paths` or `visitsMax` narrows the interval.
 */
export type Verdict = 'holds' | 'fails' | 'undecided'

export interface Availability {
  readonly estimate: Estimate
  readonly verdict: Verdict
}

export interface AvailabilityByKind {
  readonly read: Availability
  readonly write: Availability
  /** The availability of the data itself, meaning that at least one replica is up. */
  readonly data: Availability
}

export interface ClusterForecast {
  readonly model: ClusterModel
  readonly seed: number
  readonly targetAvailability: number
  readonly nodeCountLast: number
  /** The availability of a single partition, which is what a request sees. */
  readonly partition: AvailabilityByKind
  /** The availability of all partitions at once: any unavailable partition counts as an outage. */
  readonly cluster: AvailabilityByKind
  readonly loss: {
    /** The probability of loss within the simulated period, for a given partition and for any partition. */
    readonly partition: Estimate
    readonly cluster: Estimate
    readonly partitionsExpected: number
  }
  /**
   * Analytic results. They assume independent replicas, no growth (for availability) and exponential durations (for
   * loss).
   */
  readonly closedForm: {
    readonly partitionReadAvailability: number
    readonly partitionWriteAvailability: number
    readonly partitionLossProbability: number
    /** Mean time until a given partition is lost; Infinity if no failure loses data. */
    readonly partitionMeanYearsToLoss: number
  }
  readonly runs: number
  readonly failuresPerRun: number
}

const runsMin = 4
const runsMax = 400
/** The number of outages, over all runs, needed for a reliable confidence interval. */
const outagesMin = 30
/** A direct measurement is also used with fewer outages, if they cover at least this fraction of the time. */
const shareMin = 0.1
const lossRunsMin = 10

/** Simulates a cluster; throws `simulation.bad_model` or `simulation.bad_option`. */
export function simulateCluster(input: ClusterModelInput, options: SimulationOptions): ClusterForecast {
  const model = clusterModel(input)
  const { seed, targetAvailability = 0.9999, paths = 10_000, visitsMax = 4_000_000 } = options
  checkOption('seed', seed, 0, 2 ** 32 - 1)
  checkOption('paths', paths, 100, 1e8)
  checkOption('visitsMax', visitsMax, 0, 1e12)
  if (!(targetAvailability > 0 && targetAvailability < 1)) {
    const expected = 'a share between 0 and 1, such as 0.9999'
    throw simulationErrors.bad_option({ name: 'targetAvailability', value: targetAvailability, expected })
  }
  const rare = estimatePartition(model, { random: new Random(seed), paths })
  const runs = runClusters(model, new Random(seed ^ 0x5bd1e995), visitsMax)
  const judge = (unavailability: Estimate): Availability => {
    const estimate = complement(unavailability)
    return { estimate, verdict: verdictOf(estimate, targetAvailability) }
  }
  const byKind = (estimateOf: (measure: 'read' | 'write' | 'data') => Estimate): AvailabilityByKind => ({
    read: judge(estimateOf('read')),
    write: judge(estimateOf('write')),
    data: judge(estimateOf('data')),
  })
  return {
    model,
    seed,
    targetAvailability,
    nodeCountLast: nodeCountAt(model, horizonSeconds(model)),
    partition: byKind((measure) => rare.unavailability[measures.indexOf(measure)]!),
    cluster: byKind((measure) => clusterUnavailability(model, measure, rare, runs)),
    loss: {
      partition: rare.loss,
      cluster: clusterLoss(model, rare, runs),
      partitionsExpected: rare.loss.value * model.partitionCount,
    },
    closedForm: closedForms(model),
    runs: runs.count,
    failuresPerRun: runs.failures / runs.count,
  }
}

function checkOption(name: string, value: number, min: number, max: number): void {
  if (Number.isInteger(value) && value >= min && value <= max) return
  throw simulationErrors.bad_option({ name, value, expected: `a whole number from ${min} to ${max}` })
}

export function verdictOf({ low, high }: Estimate, target: number): Verdict {
  if (low >= target) return 'holds'
  return high < target ? 'fails' : 'undecided'
}

interface ClusterRuns {
  readonly count: number
  readonly failures: number
  readonly runsWithLoss: number
  readonly outages: Float64Array
  /** For each of `measures`: the sum over runs of the fraction of time unavailable, and the sum of its squares. */
  readonly shares: Float64Array
  readonly squares: Float64Array
}

function runClusters(model: ClusterModel, random: Random, visitsMax: number): ClusterRuns {
  const outages = new Float64Array(measures.length)
  const shares = new Float64Array(measures.length)
  const squares = new Float64Array(measures.length)
  let count = 0
  let failures = 0
  let runsWithLoss = 0
  // Building the placement also visits every replica.
  const setupVisits = model.partitionCount * model.replicationFactor
  for (let visits = 0; count < runsMin || (count < runsMax && visits < visitsMax); count++) {
    const run = runCluster(model, random)
    visits += setupVisits + run.replicas.visits + run.failures
    failures += run.failures
    if (run.replicas.lostPartitions > 0) runsWithLoss++
    for (let measure = 0; measure < measures.length; measure++) {
      const share = run.replicas.clusterSeconds[measure]! / horizonSeconds(model)
      outages[measure]! += run.replicas.clusterOutages[measure]!
      shares[measure]! += share
      squares[measure]! += share * share
    }
  }
  return { count, failures, runsWithLoss, outages, shares, squares }
}

/**
 * Estimates the fraction of time that any partition is unavailable. It is measured directly if the runs had enough
 * outages.
 *
 * Otherwise it is a union bound: the sum over all sets of nodes whose joint failure breaks a quorum, plus the
 * leaderless time after each node's failure. The probability that one such set is down is a partition's unavailability
 * divided by the number of such sets among its replicas. The bound is tight when outages are rare.
 */
function clusterUnavailability(
  model: ClusterModel,
  measure: 'read' | 'write' | 'data',
  rare: RareEstimates,
  runs: ClusterRuns,
): Estimate {
  const index = measures.indexOf(measure)
  if (runs.outages[index]! >= outagesMin || runs.shares[index]! / runs.count >= shareMin) {
    const { mean, halfWidth } = meanInterval(runs.shares[index]!, runs.squares[index]!, runs.count)
    return { value: mean, low: Math.max(0, mean - halfWidth), high: Math.min(1, mean + halfWidth), method: 'counted' }
  }
  const nodeCountLast = nodeCountAt(model, horizonSeconds(model))
  const quorum = { read: model.readQuorum, write: model.writeQuorum, data: 1 }[measure]
  const away = model.replicationFactor - quorum + 1
  const sets = copysetCount(model, nodeCountLast, away) / choose(model.replicationFactor, away)
  const gaps = measure === 'data' ? 0 : leaderGapShare(model) * Math.min(nodeCountLast, model.partitionCount)
  const one = rare.unavailability[measures.indexOf(measure === 'data' ? 'data' : `${measure}Quorum`)]!
  return {
    value: Math.min(1, sets * one.value + gaps),
    // The unavailability of one partition is a lower bound.
    low: rare.unavailability[index]!.low,
    high: Math.min(1, sets * one.high + gaps),
    method: 'union bound',
  }
}

/**
 * Estimates the probability that any partition is lost. If the runs saw too few losses, it treats the copysets (the
 * sets of nodes that hold a partition) as independent. They overlap, so that overestimates, but only when loss is
 * common.
 */
function clusterLoss(model: ClusterModel, rare: RareEstimates, runs: ClusterRuns): Estimate {
  if (runs.runsWithLoss >= Math.min(lossRunsMin, runs.count))
    return { ...wilsonInterval(runs.runsWithLoss, runs.count), method: 'counted' }
  const copysets = copysetCount(model, nodeCountAt(model, horizonSeconds(model)))
  const any = (chance: number) => -Math.expm1(copysets * Math.log1p(-chance))
  const { value, low, high } = rare.loss
  return { value: any(value), low: any(low), high: any(high), method: 'union bound' }
}

function closedForms(model: ClusterModel): ClusterForecast['closedForm'] {
  const gaps = leaderGapShare(model)
  const losesAnything = failuresPerSecond(model) * model.permanentShare > 0
  const seconds = losesAnything ? meanSecondsToLoss(groupRatesAt(model, model.nodeCount)) : Infinity
  return {
    partitionReadAvailability: 1 - quorumUnavailability(model, model.readQuorum) - gaps,
    partitionWriteAvailability: 1 - quorumUnavailability(model, model.writeQuorum) - gaps,
    partitionLossProbability: partitionLossProbability(model),
    partitionMeanYearsToLoss: seconds / yearSeconds,
  }
}
