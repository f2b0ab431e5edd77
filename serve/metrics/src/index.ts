/** Measurements shared by the protocol servers, and the Prometheus endpoint. */

export { Durations } from './durations.ts'
export {
  counter,
  type Family,
  gauge,
  histogram,
  histogramOf,
  nodeCounter,
  nodeGauge,
  type Sample,
  samplesBy,
  writeMetrics,
} from './families.ts'
export { LoopLag } from './loop-lag.ts'
export type { MachineResources } from './machine.ts'
export { mergeFamilies } from './merge.ts'
export { type MetricsPage, startMetrics } from './page.ts'
export { SlowTurns } from './slow-turns.ts'
