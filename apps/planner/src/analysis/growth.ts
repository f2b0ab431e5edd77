/** Projects a plan into later years, and finds the day on which it runs out of capacity. */

import { countWhile } from '@orbitkv/base'
import { graph } from '../figures/index.ts'
import { type Limit, limits } from '../figures/nodes.ts'
import { evaluateGraph, type Values } from '../model/graph.ts'
import { bindingLimits, type Plan } from './plan.ts'

export interface YearPlan {
  /** Years from the plan's date; 0 is the plan itself. */
  readonly year: number
  readonly values: Values
  readonly binding: readonly Limit[]
}

export interface HeadroomEnd {
  /** Days from the plan's date. */
  readonly days: number
  readonly binding: readonly Limit[]
}

export const daysPerYear = 365
/** How far ahead `headroomEnd` searches. */
const yearsMax = 50

export function growthOf(plan: Plan, years: number): YearPlan[] {
  return Array.from({ length: years + 1 }, (_, year) => {
    const values = valuesAfter(plan, year)
    return { year, values, binding: bindingLimits(values) }
  })
}

/** The first day on which a resource needs more nodes than the plan has, or undefined if none does within 50 years. */
export function headroomEnd(plan: Plan): HeadroomEnd | undefined {
  const chosen = plan.values.get('nodes.chosen') as number
  const after = (days: number) => valuesAfter(plan, days / daysPerYear)
  const isShort = (values: Values) => limits.some(({ needed }) => (values.get(needed) as number) > chosen)
  const daysMax = yearsMax * daysPerYear
  if (!isShort(after(daysMax))) return undefined
  const short = countWhile(daysMax, (days) => !isShort(after(days)))
  return { days: short, binding: bindingLimits(after(short)) }
}

/** Evaluates all figures for a date `years` after the plan's. */
export function valuesAfter({ inputs }: Plan, years: number): Values {
  const ahead = (inputs.values.get('growth.years_ahead') as number) + years
  return evaluateGraph(graph, new Map(inputs.values).set('growth.years_ahead', ahead))
}
