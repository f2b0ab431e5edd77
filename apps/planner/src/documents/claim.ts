/**
 * A claim is one of the published estimates that a preset was derived from, together with the planner's calculation of
 * the same value.
 *
 * The two are compared in the unit and precision of the published text. A claim that is known to be wrong has a `why`,
 * and documents.test.ts checks that exactly those claims disagree.
 */

import { assert } from '@orbitkv/base'
import { makePlan, type Plan, sourceOf } from '../analysis/plan.ts'
import { graph } from '../figures/index.ts'
import type { NodeKind } from '../inputs/kinds.ts'
import type { Source } from '../inputs/read.ts'
import { formatQuantity, isShareId } from '../model/format.ts'
import { type Unit, unit } from '../model/units.ts'

export type Changes = Readonly<Record<string, string | number>>

export interface Claim {
  /** A short description of the claimed quantity. */
  readonly what: string
  /** The published value, such as `33 TB`, `4.68-5.85 PB` or `$112,300`; plain text if there is no number. */
  readonly stated: string
  /** Computes the planner's value, or both ends of a range. `at` builds the preset's plan with some inputs changed. */
  readonly ours: (at: (changes?: Changes) => Plan) => Quantity
  /** Why the published value is wrong. Absent if it is correct. */
  readonly why?: string
}

export interface Quantity {
  readonly values: readonly number[]
  readonly unit: Unit
  readonly isShare: boolean
  /** The figure id, or a description of the calculation. */
  readonly source: string
}

export interface ClaimTable {
  readonly title: string
  readonly claims: readonly Claim[]
}

export interface Checked {
  readonly claim: Claim
  readonly ours: string
  readonly isRight: boolean
  readonly source: string
}

/**
 * Defines the planner's side of a claim as one figure of the preset's plan. Each argument after `id` overrides some
 * inputs and yields one value, so two of them give a range.
 */
export function figure(id: string, ...changes: readonly Changes[]): Claim['ours'] {
  return (at) => {
    const plans = changes.length === 0 ? [at()] : changes.map(at)
    const values = plans.map((plan) => plan.values.get(id) as number)
    return { values, unit: graph.unitOfId(id), isShare: isShareId(id), source: id }
  }
}

/** Computes a value that is not a single figure, such as a sum or the difference between two plans. */
export function worked(
  unitText: string,
  source: string,
  work: (at: (changes?: Changes) => Plan) => readonly number[],
): Claim['ours'] {
  return (at) => ({ values: work(at), unit: unit(unitText), isShare: false, source })
}

export function checkClaim(claim: Claim, preset: Source, kinds: readonly NodeKind[]): Checked {
  const at = (changes: Changes = {}): Plan => {
    const { plan, faults } = makePlan({ sources: [preset, sourceOf('the document', changes)], kinds })
    assert(plan !== undefined, `${claim.what}: ${faults.map(({ field, fault }) => `${field} ${fault}`).join('; ')}`)
    return plan
  }
  const quantity = claim.ours(at)
  const isRight = agrees(claim.stated, quantity.values)
  const { values, unit: unitOfValues, isShare, source } = quantity
  const natural = values.map((value) => formatQuantity(value, unitOfValues, { digits: 4, isShare })).join(' to ')
  return { claim, ours: isRight && !claim.stated.startsWith('under') ? claim.stated : natural, isRight, source }
}

const sizes: Readonly<Record<string, number>> = {
  '': 1,
  K: 1e3,
  M: 1e6,
  G: 1e9,
  T: 1e12,
  P: 1e15,
  billion: 1e9,
  '%': 0.01,
}
const times: Readonly<Record<string, number>> = { s: 1, min: 60, h: 3600 }

/** Whether `values` match the numbers in `stated` at the same precision, or satisfy a bound such as `under 5 min`. */
export function agrees(stated: string, values: readonly number[]): boolean {
  const bound = /^under ([\d.]+) (s|min|h)$/.exec(stated)
  if (bound !== null) return values.every((value) => value < Number(bound[1]) * times[bound[2]])
  const match = /^\$?([\d,.]+)(?:-([\d,.]+))?\s?(billion|[KMGTP%]?)(?:B|\b|$)/.exec(stated)
  if (match === null) return false
  const texts = [match[1], match[2]].flatMap((text) => (text === undefined ? [] : [text.replaceAll(',', '')]))
  const size = sizes[match[3] ?? '']
  return texts.length === values.length && texts.every((text, i) => rounded(values[i] / size, text) === text)
}

function rounded(value: number, like: string): string {
  const digits = like.includes('.') ? like.length - like.indexOf('.') - 1 : 0
  // Remove floating-point error first, so that it cannot decide whether a value ending in 5 rounds up or down.
  return (Math.round(Number((value * 10 ** digits).toPrecision(12))) / 10 ** digits).toFixed(digits)
}
