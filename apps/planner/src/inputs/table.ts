/**
 * The table of inputs, which drives parsing, validation, flags, `orbit plan init` and docs/operating/planner.md. An
 * input's id is its path in the file: `workload.peak_factor` is `peak_factor` in `[workload]`.
 *
 * Ranges reject only implausible values. Constraints between inputs are in relations.ts.
 */

import { formatQuantity, isShareId } from '../model/format.ts'
import { type Unit, unit } from '../model/units.ts'
import { data, growth, memory, storage, workload } from './demand.ts'
import { machine, money, safety, service, work } from './deployment.ts'
import type { InputSpec } from './spec.ts'

export type { InputSpec } from './spec.ts'

export interface InputSection {
  readonly title: string
  readonly inputs: readonly InputSpec[]
}

export const inputSections: readonly InputSection[] = [
  { title: 'Workload', inputs: workload },
  { title: 'Data', inputs: data },
  { title: 'Growth', inputs: growth },
  { title: 'Storage and tiers', inputs: storage },
  { title: 'Memory', inputs: memory },
  { title: 'Machines', inputs: machine },
  { title: 'Cost of an operation', inputs: work },
  { title: 'Regions, recovery and backup', inputs: safety },
  { title: 'Consistency, placement, upgrades and simulation', inputs: service },
  { title: 'Prices', inputs: money },
]

export const inputSpecs: readonly InputSpec[] = inputSections.flatMap(({ inputs }) => inputs)
export const inputById: ReadonlyMap<string, InputSpec> = new Map(inputSpecs.map((spec) => [spec.id, spec]))
export const unitsOfInputs: ReadonlyMap<string, Unit> = new Map(
  inputSpecs.filter((spec) => spec.isCheckOnly !== true).map((spec) => [spec.id, unit(spec.unit)]),
)

/** Formats a value in an input's unit, with enough digits to be entered again: `16.777216 MB/key`. */
export function shownInput(id: string, value: number): string {
  return formatQuantity(value, unit(inputById.get(id)?.unit ?? '1'), { digits: 10, isShare: isShareId(id) })
}
