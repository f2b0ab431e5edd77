/** Runs a whole cluster, with any services, in one process from a seed. */

export { storedBatches } from './bit-flips.ts'
export { SimulatedCluster, type SimulationOptions } from './cluster.ts'
export { SimulatedCoordinator } from './coordinator.ts'
export { faults, injectFaults } from './faults.ts'
export {
  clientSettings,
  type Extension,
  type Machine,
  openLogStore,
  peerPort,
  type RunningWorker,
  removeDirectory,
} from './machine.ts'
export { oldCopyRun, snapshotDisk } from './old-copies.ts'
export { type RunResult, randomRun } from './random-run.ts'
export { recoveryDrills, runRecoveryDrill } from './recovery-drills.ts'
export { registerService } from './registers.ts'
export { sicknessRun } from './sickness.ts'
export { electAmong } from './sudden-election.ts'
export { splitAtRandom, transactionRun } from './transactions.ts'
