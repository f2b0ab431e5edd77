/** Byte streams to the shards of this process: within a thread, or over shared memory to another. */

export { Crossing, type CrossingOptions, newRings, type Rings } from './crossing.ts'
export type { Doorbell } from './link.ts'
export { loopback } from './loopback.ts'
export { newRing, RingReader, RingWriter } from './ring.ts'
