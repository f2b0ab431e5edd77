/**
 * Capacity planner: estimates a cluster's nodes, memory, disk, network and cost. It is deterministic and does no I/O;
 * the caller (`orbit plan`) reads the files.
 */

export { calibration } from './analysis/calibrate.ts'
export { explain, shownValue } from './analysis/explain.ts'
export { forecastOf, forecastSection } from './analysis/forecast.ts'
export { growthOf, headroomEnd } from './analysis/growth.ts'
export { makePlan, type Plan, type PlanRequest, sourceOf } from './analysis/plan.ts'
export {
  type Range,
  readRange,
  type Scenario,
  scenariosOf,
  type VariedPlan,
  vary,
} from './analysis/variants.ts'
export { chartToSvg, chartToText } from './charts/index.ts'
export { sourceDocuments } from './documents/documents.ts'
export { graph } from './figures/index.ts'
export { limits } from './figures/nodes.ts'
export { readAmount } from './inputs/amounts.ts'
export { backends } from './inputs/backends.ts'
export { type InputFault, inputFaultLine } from './inputs/fault.ts'
export { type NodeKind, readKinds } from './inputs/kinds.ts'
export { defaultBackend, defaultKind, type Inputs, type Source, wordInputs } from './inputs/read.ts'
export { type InputSpec, inputById, inputSections, inputSpecs } from './inputs/table.ts'
export { formatQuantity, isShareId } from './model/format.ts'
export type { Figure } from './model/graph.ts'
export { unit, unitText } from './model/units.ts'
export { growthChart, variedChart } from './report/charts.ts'
export { markdownOf, type Section } from './report/section.ts'
export { explanationOf, headline, summaryOf } from './report/summary.ts'
export type { ClusterForecast } from './simulation/index.ts'
