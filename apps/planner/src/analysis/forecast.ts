/** Simulates a plan's cluster to estimate its availability and its probability of data loss. */

import type { InputFault } from '../inputs/fault.ts'
import { formatQuantity, significant } from '../model/format.ts'
import { unit } from '../model/units.ts'
import type { Section } from '../report/section.ts'
import {
  type ClusterForecast,
  type ClusterModelInput,
  checkClusterModel,
  daySeconds,
  type Estimate,
  monthSeconds,
  simulateCluster,
} from '../simulation/index.ts'
import { valueOf } from './explain.ts'
import { daysPerYear, valuesAfter } from './growth.ts'
import type { Plan } from './plan.ts'

export interface ForecastOptions {
  readonly seed: number
  /** The availability target, such as 0.9999. */
  readonly target: number
}

export type ForecastResult =
  | { readonly forecast: ClusterForecast; readonly faults: readonly [] }
  | { readonly forecast: undefined; readonly faults: readonly InputFault[] }

export function forecastOf(plan: Plan, { seed, target }: ForecastOptions): ForecastResult {
  const model = modelOf(plan)
  const faults = checkClusterModel(model).map(({ field, value, expected }) => {
    const about = Object.hasOwn(parameters, field) ? parameters[field as keyof typeof parameters] : 'annual node growth'
    return { field: about, value, origin: 'simulation', fault: `must be ${expected}` }
  })
  if (faults.length > 0) return { forecast: undefined, faults }
  return { forecast: simulateCluster(model, { seed, targetAvailability: target }), faults: [] }
}

/** Maps each simulation parameter to the input or figure of the plan that supplies it. */
const parameters = {
  nodeCount: 'nodes.chosen',
  partitionCount: 'partitions.count',
  replicationFactor: 'storage.replicas',
  readQuorum: 'consistency.reads_wait_for',
  writeQuorum: 'consistency.writes_wait_for',
  scatterWidthNodes: 'placement.scatter_width',
  nodeFailuresPerMonth: 'node.failures_per_month',
  permanentShare: 'node.lasting_share',
  detectionSeconds: 'recovery.detection_seconds',
  failoverSeconds: 'recovery.failover_seconds',
  restartSeconds: 'recovery.restart_seconds',
  bytesPerNode: 'storage.per_node_bytes',
  rereplicationPerNodeBytesPerSecond: 'recovery.copy_bandwidth',
  upgradesPerYear: 'upgrades.per_year',
  upgradeNodesAtOnce: 'upgrades.nodes_at_once',
  upgradeRestartSeconds: 'upgrades.restart_seconds',
  horizonDays: 'simulation.days',
} as const satisfies Partial<Record<keyof ClusterModelInput, string>>

/** A month is 30 days in a plan, but a twelfth of a year in the simulation. */
const planMonthSeconds = 30 * daySeconds

/** Builds the simulation model, starting at the date that the plan is for. */
function modelOf(plan: Plan): ClusterModelInput {
  const of = (id: string) => valueOf(plan.values, id)
  const years = of('simulation.days') / daysPerYear
  const later = valuesAfter(plan, years)
  const entries = Object.entries(parameters).map(([field, id]) => [field, of(id)])
  return {
    ...(Object.fromEntries(entries) as Record<keyof typeof parameters, number>),
    placement: of('placement.scatter_width') === 0 ? 'spread' : 'copysets',
    nodeFailuresPerMonth: of('node.failures_per_month') * (monthSeconds / planMonthSeconds),
    // The constant growth rate that reaches the final node count; zero if the count is fixed.
    nodeGrowthPerYear: (valueOf(later, 'nodes.chosen') / of('nodes.chosen')) ** (1 / years) - 1,
    // With a fixed node count the nodes fill up. Use the larger size, which takes longest to re-replicate.
    bytesPerNode: Math.max(of('storage.per_node_bytes'), valueOf(later, 'storage.per_node_bytes')),
  }
}

export function forecastSection({
  model,
  nodeCountLast,
  partition,
  cluster,
  loss,
  closedForm,
  targetAvailability,
  seed,
}: ClusterForecast): Section {
  const share = ({ value, low, high }: Estimate) => [
    availability(value),
    `${availability(low)} to ${availability(high)}`,
  ]
  const chance = ({ value, low, high }: Estimate) => [
    significant(value, 2),
    `${significant(low, 2)} to ${significant(high, 2)}`,
  ]
  const target = `${Number((targetAvailability * 100).toPrecision(12))}%`
  const judged = (name: string, of: { readonly estimate: Estimate; readonly verdict: string }) => [
    name,
    ...share(of.estimate),
    `${target} ${of.verdict === 'undecided' ? 'is undecided' : of.verdict}`,
  ]
  return {
    title: `Availability and data loss over ${count(model.horizonDays, 'day')}`,
    head: ['', 'estimate', '95% interval', ''],
    rows: [
      judged('a read of any key', partition.read),
      judged('a write of any key', partition.write),
      judged('reads of all keys at once', cluster.read),
      judged('writes of all keys at once', cluster.write),
      ['probability of any data loss', ...chance(loss.cluster), loss.cluster.method],
      ['probability of losing a given partition', ...chance(loss.partition), loss.partition.method],
      ['the same, in closed form', significant(closedForm.partitionLossProbability, 2), '', ''],
    ],
    right: [1],
    notes: [
      `simulated from seed ${seed}: ${machinesText(model.nodeCount, nodeCountLast)}, ${count(model.upgradesPerYear, 'upgrade')} a year; a read waits for ${model.readQuorum} and a write for ${model.writeQuorum} of ${model.replicationFactor} copies`,
      independence,
    ],
  }
}

/** A caveat to show with every loss probability, because correlated failures dominate the real risk. */
export const independence =
  'machines are assumed to fail independently; a rack, zone, region or power outage is far likelier than the smallest of these figures'

const count = (value: number, unitOfCount: string): string => formatQuantity(value, unit(unitOfCount))

function machinesText(first: number, last: number): string {
  return first === last ? count(first, 'node') : `${count(first, 'node')} growing to ${count(last, 'node')}`
}

/** Formats an availability with enough digits to show its distance from 100%: 0.99998765 becomes `99.99877%`. */
function availability(share: number): string {
  if (share >= 1) return '100%'
  const digits = Math.max(1, Math.ceil(-Math.log10(1 - share)))
  return `${(share * 100).toFixed(Math.min(12, digits))}%`
}
