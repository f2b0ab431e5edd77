/**
 * The parameters of a simulated cluster, their validation, and the deterministic quantities derived from them.
 *
 * One table gives each numeric parameter's default and range. `checkClusterModel` returns all errors, so that the
 * planner can report them with its own; `clusterModel` throws. The rest of the simulation assumes a validated model.
 */

import { simulationErrors } from './errors.ts'

export const daySeconds = 86_400
export const yearSeconds = 365.25 * daySeconds
export const monthSeconds = yearSeconds / 12

export interface ClusterModel {
  readonly nodeCount: number
  readonly partitionCount: number
  readonly replicationFactor: number
  /** `spread` chooses nodes for each partition independently. `copysets` uses only a few fixed sets of nodes. */
  readonly placement: 'spread' | 'copysets'
  /** For `copysets`: the number of other nodes that a node shares data with. */
  readonly scatterWidthNodes: number
  /** How many replicas must be up for a read, and for a write. */
  readonly readQuorum: number
  readonly writeQuorum: number
  /**
   * Whether partitions have leaders. If so, a leader's failure makes its partition unavailable until failover
   * completes.
   */
  readonly hasLeaders: boolean
  /** Mean failures per node per month: 0.01 means that 1% of the nodes fail each month. */
  readonly nodeFailuresPerMonth: number
  /** The fraction of failures that lose the node's data. After the others, the node restarts with its data. */
  readonly permanentShare: number
  readonly detectionSeconds: number
  /** The time from detecting a failure until another replica becomes leader. */
  readonly failoverSeconds: number
  /** The downtime of a failure that loses no data. */
  readonly restartSeconds: number
  readonly bytesPerNode: number
  /** The rate at which a node receives data during re-replication. */
  readonly rereplicationPerNodeBytesPerSecond: number
  /** 0.5 means 50% more nodes each year. Data grows at the same rate, so `bytesPerNode` stays constant. */
  readonly nodeGrowthPerYear: number
  /** A rolling upgrade restarts every node once, in batches, after transferring its leaderships. */
  readonly upgradesPerYear: number
  readonly upgradeNodesAtOnce: number
  readonly upgradeRestartSeconds: number
  readonly horizonDays: number
  /**
   * Whether downtimes are constant or exponentially distributed with the same mean. The closed-form loss probability
   * assumes `exponential`.
   */
  readonly durations: 'fixed' | 'exponential'
}

export type ClusterModelInput = Partial<ClusterModel> &
  Pick<ClusterModel, 'nodeCount' | 'partitionCount' | 'bytesPerNode'>

/** An invalid parameter: `field` is `value`, but must be `expected`. */
export interface ModelFault {
  readonly field: string
  readonly value: string
  readonly expected: string
}

interface NumberRule {
  readonly fallback: number | undefined
  readonly min: number
  readonly max: number
  readonly whole: boolean
}

const number = (fallback: number | undefined, min: number, max: number): NumberRule => ({
  fallback,
  min,
  max,
  whole: false,
})
const whole = (fallback: number | undefined, min: number, max: number): NumberRule => ({
  fallback,
  min,
  max,
  whole: true,
})

type NumberField = {
  [Field in keyof ClusterModel]: ClusterModel[Field] extends number ? Field : never
}[keyof ClusterModel]

const numberRules: Readonly<Record<NumberField, NumberRule>> = {
  nodeCount: whole(undefined, 1, 100_000),
  partitionCount: whole(undefined, 1, 4_000_000),
  replicationFactor: whole(3, 1, 15),
  scatterWidthNodes: whole(0, 0, 100_000),
  readQuorum: whole(2, 1, 15),
  writeQuorum: whole(2, 1, 15),
  nodeFailuresPerMonth: number(0.01, 0, 1000),
  permanentShare: number(0.2, 0, 1),
  detectionSeconds: number(5, 0, 10 * daySeconds),
  failoverSeconds: number(10, 0, 10 * daySeconds),
  restartSeconds: number(60, 0, 30 * daySeconds),
  bytesPerNode: number(undefined, 0, 1e18),
  rereplicationPerNodeBytesPerSecond: number(100e6, 1, 1e12),
  nodeGrowthPerYear: number(0, 0, 10),
  upgradesPerYear: number(0, 0, 365),
  upgradeNodesAtOnce: whole(1, 1, 100_000),
  upgradeRestartSeconds: number(60, 0, daySeconds),
  horizonDays: number(365.25, 0.01, 36_525),
}

/** Limits on the memory and time of a run. */
const replicasMax = 12_000_000
const eventsMax = 20_000_000

const withDefaults = (input: ClusterModelInput): ClusterModel => {
  const replicationFactor = input.replicationFactor ?? (numberRules.replicationFactor.fallback as number)
  const majority = Math.floor(replicationFactor / 2) + 1
  const numbers = Object.entries(numberRules).map(([field, rule]) => [field, rule.fallback])
  return {
    ...(Object.fromEntries(numbers) as Record<NumberField, number>),
    placement: 'spread',
    hasLeaders: true,
    durations: 'fixed',
    readQuorum: majority,
    writeQuorum: majority,
    ...Object.fromEntries(Object.entries(input).filter(([, value]) => value !== undefined)),
  }
}

/** Returns all validation errors, or an empty array for a valid model. */
export function checkClusterModel(input: ClusterModelInput): ModelFault[] {
  const known = new Set<string>([...Object.keys(numberRules), 'placement', 'hasLeaders', 'durations'])
  const model = withDefaults(input)
  const faults: ModelFault[] = []
  const fault = (field: string, value: unknown, expected: string) =>
    faults.push({ field, value: String(value), expected })
  for (const [field, value] of Object.entries(input))
    if (!known.has(field)) fault(field, value, 'omitted: there is no such parameter')
  for (const [field, rule] of Object.entries(numberRules)) {
    const value: unknown = model[field as NumberField]
    const fits = typeof value === 'number' && value >= rule.min && value <= rule.max
    if (!fits || (rule.whole && !Number.isInteger(value)))
      fault(field, value, `a ${rule.whole ? 'whole ' : ''}number from ${rule.min} to ${rule.max}`)
  }
  if (!['spread', 'copysets'].includes(model.placement)) fault('placement', model.placement, 'spread or copysets')
  if (!['fixed', 'exponential'].includes(model.durations)) fault('durations', model.durations, 'fixed or exponential')
  if (typeof model.hasLeaders !== 'boolean') fault('hasLeaders', model.hasLeaders, 'true or false')
  return faults.length > 0 ? faults : checkTogether(model)
}

/** Checks the constraints between parameters that are individually valid. */
function checkTogether(model: ClusterModel): ModelFault[] {
  const faults: ModelFault[] = []
  const require = (holds: boolean, field: keyof ClusterModel, expected: string) => {
    if (!holds) faults.push({ field, value: String(model[field]), expected })
  }
  const { nodeCount, replicationFactor, scatterWidthNodes } = model
  require(replicationFactor <= nodeCount, 'replicationFactor', `at most nodeCount, ${nodeCount}`)
  require(model.readQuorum <= replicationFactor, 'readQuorum', `at most replicationFactor, ${replicationFactor}`)
  require(model.writeQuorum <= replicationFactor, 'writeQuorum', `at most replicationFactor, ${replicationFactor}`)
  require(model.upgradeNodesAtOnce <= nodeCount, 'upgradeNodesAtOnce', `at most nodeCount, ${nodeCount}`)
  if (model.placement === 'copysets') {
    require(replicationFactor >= 2, 'replicationFactor', 'at least 2 for copysets')
    const narrowest = replicationFactor - 1
    const expected = `from ${narrowest}, the other nodes of one copyset, to ${nodeCount - 1}, all other nodes`
    const fits = scatterWidthNodes >= narrowest && scatterWidthNodes < nodeCount
    require(fits, 'scatterWidthNodes', expected)
  } else require(scatterWidthNodes === 0, 'scatterWidthNodes', 'omitted unless placement is copysets')
  const replicas = model.partitionCount * replicationFactor
  require(replicas <=
    replicasMax, 'partitionCount', `at most ${Math.floor(replicasMax / replicationFactor)}, to simulate`)
  const nodeCountLast = nodeCountAt(model, model.horizonDays * daySeconds)
  require(nodeCountLast <=
    100_000, 'nodeGrowthPerYear', `lower: the cluster grows to ${nodeCountLast} nodes; the limit is 100000`)
  const failures = nodeCountLast * model.nodeFailuresPerMonth * ((model.horizonDays * daySeconds) / monthSeconds)
  require(failures <=
    eventsMax, 'nodeFailuresPerMonth', `lower: ${Math.round(failures)} failures are too many to simulate`)
  const rolloutSeconds = upgradeBatches(model, nodeCountLast) * model.upgradeRestartSeconds
  const expected = `lower: one upgrade of ${nodeCountLast} nodes takes ${(rolloutSeconds / daySeconds).toFixed(1)} days`
  require(rolloutSeconds * model.upgradesPerYear <= yearSeconds, 'upgradesPerYear', expected)
  return faults
}

/** Validates a model and fills in defaults. Throws `simulation.bad_model`, listing all errors. */
export function clusterModel(input: ClusterModelInput): ClusterModel {
  const faults = checkClusterModel(input)
  if (faults.length > 0) {
    const text = faults.map(({ field, value, expected }) => `${field} is ${value}, must be ${expected}`).join('; ')
    throw simulationErrors.bad_model({ faults: text })
  }
  return withDefaults(input)
}

export const horizonSeconds = (model: ClusterModel): number => model.horizonDays * daySeconds

export const failuresPerSecond = (model: ClusterModel): number => model.nodeFailuresPerMonth / monthSeconds

/** The node count at a given time. Nodes join at the start of each month. */
export function nodeCountAt(model: ClusterModel, atSeconds: number): number {
  const years = Math.floor(atSeconds / monthSeconds) / 12
  return Math.round(model.nodeCount * (1 + model.nodeGrowthPerYear) ** years)
}

export const upgradeBatches = (model: ClusterModel, nodeCount: number): number =>
  Math.ceil(nodeCount / model.upgradeNodesAtOnce)

/**
 * Returns the evenly spaced start times of the rolling upgrades. `phase`, in [0, 1), is the fraction of the interval
 * between upgrades that has already passed at time zero. The first upgrade therefore starts at or before time zero, and
 * may still be running then.
 */
export function upgradeStartsSeconds(model: ClusterModel, phase: number): number[] {
  if (model.upgradesPerYear === 0) return []
  const everySeconds = yearSeconds / model.upgradesPerYear
  const count = Math.ceil(horizonSeconds(model) / everySeconds) + 1
  return Array.from({ length: count }, (_, index) => (index - phase) * everySeconds)
}

/**
 * The number of random node orderings that copyset placement needs. Each ordering is cut into groups of
 * `replicationFactor` nodes (copysets), and so gives every node `replicationFactor - 1` more nodes to share data with.
 * Enough orderings are used to reach `scatterWidthNodes`.
 */
export const copysetPermutations = (model: ClusterModel): number =>
  Math.ceil(model.scatterWidthNodes / (model.replicationFactor - 1))

/** The binomial coefficient. */
export function choose(count: number, size: number): number {
  let ways = 1
  for (let i = 0; i < size; i++) ways *= (count - i) / (i + 1)
  return ways
}

/**
 * The expected number of distinct sets of `size` nodes that all hold a replica of the same partition. With the default
 * size, this is the number of copysets.
 */
export function copysetCount(model: ClusterModel, nodeCount: number, size = model.replicationFactor): number {
  const { partitionCount, replicationFactor } = model
  const isCopysets = model.placement === 'copysets'
  const sets = isCopysets ? copysetPermutations(model) * Math.floor(nodeCount / replicationFactor) : Infinity
  const draws = Math.min(partitionCount, sets) * choose(replicationFactor, size)
  const all = choose(nodeCount, size)
  // The expected number of distinct sets in `draws` random draws is all * (1 - (1 - 1/all)^draws).
  return -all * Math.expm1(draws * Math.log1p(-1 / all))
}

/**
 * The time to re-replicate a lost node's data. Each copyset (group of nodes with the same partitions) that included the
 * node copies its data to a different node, in parallel. The receivers are the bottleneck, since each copyset has
 * `replicationFactor - 1` senders.
 */
export function copySeconds(model: ClusterModel, nodeCount: number): number {
  const partitionsOfNode = Math.ceil((model.partitionCount * model.replicationFactor) / nodeCount)
  const copysets = model.placement === 'copysets' ? copysetPermutations(model) : partitionsOfNode
  const parallel = Math.max(1, Math.min(nodeCount - 1, copysets, partitionsOfNode))
  return model.bytesPerNode / (parallel * model.rereplicationPerNodeBytesPerSecond)
}

/**
 * The mean time until a lost replica is rebuilt. A node's partitions are copied one after another, so after the failure
 * is detected, the average replica waits for half of the total copy time.
 */
export const lostSecondsMean = (model: ClusterModel, nodeCount: number): number =>
  model.detectionSeconds + copySeconds(model, nodeCount) / 2
