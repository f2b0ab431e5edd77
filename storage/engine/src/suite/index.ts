/** The suite that every engine passes: see engine-suite.ts and model.ts. */

export { engineSuite } from './engine-suite.ts'
export { compareEveryMiss, smallSegments } from './every-miss.ts'
export type { EngineHarness } from './harness.ts'
export { injectMisses, type MissOptions } from './misses.ts'
export { compareEngines, runModel } from './model.ts'
export { type ModelRecord, ReferenceModel } from './reference-model.ts'
export { type ReplicaEngine, replicaSuite, ship, snapshotOf } from './replica-suite.ts'
export { tableSuite } from './table-suite.ts'
export { repeating } from './values.ts'
