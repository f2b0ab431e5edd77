/** The simulated clock, disk and network, for deterministic tests with fault injection. */

export { SimulatedClock } from './clock.ts'
export { type CrashMode, SimulatedDisk, type SimulatedDiskOptions } from './disk.ts'
export { SimulatedNetwork } from './network.ts'
export { eitherDisk, simulatedServerDisk } from './server-disk.ts'
