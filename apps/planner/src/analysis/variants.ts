/**
 * Variants of a plan: named scenarios, and sweeps of one input over a range. Each variant is a complete plan and is
 * validated like any other.
 */

import { nearest } from '@orbitkv/base'
import { readAmount } from '../inputs/amounts.ts'
import type { InputFault } from '../inputs/fault.ts'
import type { Source } from '../inputs/read.ts'
import { inputById, inputSpecs } from '../inputs/table.ts'
import { makePlan, type Plan, type PlanRequest, sourceOf } from './plan.ts'

export interface Scenario {
  readonly name: string
  readonly plan: Plan
}

/** The pricing scenarios that are shown for every plan. */
export const standardScenarios: Readonly<Record<string, Readonly<Record<string, number>>>> = {
  'on demand': { 'cost.spot_share': 0, 'cost.reserved_share': 0, 'tiers.share': 0 },
  reserved: { 'cost.spot_share': 0, 'cost.reserved_share': 1, 'tiers.share': 0 },
  spot: { 'cost.spot_share': 1, 'cost.reserved_share': 0, 'tiers.share': 0 },
  tiered: { 'cost.spot_share': 0, 'cost.reserved_share': 0, 'tiers.share': 1 },
}

export function scenariosOf(
  request: PlanRequest,
  plan: Plan,
): { readonly scenarios: readonly Scenario[]; readonly faults: readonly InputFault[] } {
  const standard = Object.entries(standardScenarios).map(([name, changes]) => ({
    name,
    source: sourceOf(`scenario ${name}`, changes),
  }))
  const own = [...plan.inputs.scenarios].map(([name, table]) => ({
    name,
    source: { origin: `scenario ${name}`, table },
  }))
  const scenarios: Scenario[] = []
  const faults: InputFault[] = []
  for (const { name, source } of [...standard, ...own]) {
    // Expected values in `[stated]` apply only to the base plan, since a scenario changes the results on purpose.
    const sources = [...request.sources.map(withoutStated), source]
    const result = makePlan({ ...request, sources })
    if (result.plan === undefined)
      faults.push(...result.faults.map((fault) => ({ ...fault, origin: `scenario ${name}` })))
    else scenarios.push({ name, plan: result.plan })
  }
  return { scenarios, faults }
}

function withoutStated(source: Source): Source {
  const isStated = (path: string) => path === 'stated' || path.startsWith('stated.')
  return { ...source, table: Object.fromEntries(Object.entries(source.table).filter(([path]) => !isStated(path))) }
}

export interface Range {
  /** Id of the input. */
  readonly id: string
  readonly points: readonly number[]
}

const pointsMax = 50
/** A range whose ends differ by at least this factor gets geometrically spaced points and a logarithmic axis. */
export const wideFactor = 100

/**
 * Parses `peak=1..5`, `peak=1..5:9` (nine points) or `keys=1M,10M,100M`. The input may be named by its id, its flag or
 * the last part of its id. `note` is told how an ambiguous amount was read.
 */
export function readRange(
  text: string,
  note: (text: string) => void = () => undefined,
): Range | { readonly fault: string } {
  const equals = text.indexOf('=')
  const name = text.slice(0, Math.max(0, equals)).trim()
  const spec = inputSpecs.find(({ id, flag }) => id === name || flag === name || id.endsWith(`.${name}`))
  if (equals < 0 || text.slice(equals + 1).trim() === '')
    return { fault: 'expected INPUT=FROM..TO, INPUT=FROM..TO:POINTS or INPUT=A,B,C' }
  if (spec === undefined || spec.isCheckOnly === true) {
    const near = nearest(name, [...inputById.keys(), ...inputSpecs.flatMap(({ flag }) => flag ?? [])])
    return { fault: `${name} is not a plan input${near === undefined ? '' : `; did you mean ${near}?`}` }
  }
  const rest = text.slice(equals + 1).trim()
  const range = /^(.+?)\.\.(.+?)(?::(\d+))?$/.exec(rest)
  const words = range === null ? rest.split(',') : [range[1], range[2]]
  const numbers: number[] = []
  for (const word of words) {
    const amount = readAmount(word, spec.unit)
    if ('note' in amount && amount.note !== undefined) note(amount.note)
    if ('fault' in amount) return { fault: `${word.trim()} ${amount.fault}` }
    numbers.push(amount.value)
  }
  if (range === null) {
    return numbers.length > pointsMax ? tooMany : { id: spec.id, points: numbers }
  }
  const [from = 0, to = 0] = numbers
  if (from >= to) return { fault: `${rest} is not ascending; put the smaller value first` }
  const count = range[3] === undefined ? pointsBetween(from, to) : Number(range[3])
  if (count < 2 || count > pointsMax) return tooMany
  // Over several orders of magnitude, linear steps would skip the low end.
  const isWide = from > 0 && to / from >= wideFactor
  const pointAt = (part: number) => (isWide ? from * (to / from) ** part : from + part * (to - from))
  const points = Array.from({ length: count }, (_, i) => Number(pointAt(i / (count - 1)).toPrecision(isWide ? 4 : 12)))
  return { id: spec.id, points: spec.isWhole === true ? [...new Set(points.map(Math.round))] : points }
}

const tooMany = { fault: `must have 2 to ${pointsMax} points` }

/** The default number of points: one per integer in a short integer range, otherwise nine. */
function pointsBetween(from: number, to: number): number {
  const steps = to - from
  return Number.isInteger(from) && Number.isInteger(steps) && steps <= 20 ? steps + 1 : 9
}

export interface VariedPlan {
  readonly value: number
  readonly plan: Plan
}

export function vary(
  request: PlanRequest,
  { id, points }: Range,
): { readonly plans: readonly VariedPlan[]; readonly faults: readonly InputFault[] } {
  const plans: VariedPlan[] = []
  const faults: InputFault[] = []
  for (const value of points) {
    const sources = [...request.sources.map(withoutStated), sourceOf(`--vary ${id} = ${value}`, { [id]: value })]
    const result = makePlan({ ...request, sources })
    if (result.plan === undefined) faults.push(...result.faults)
    else plans.push({ value, plan: result.plan })
  }
  return { plans, faults }
}
