/** Byte streams to shards: within a thread, over shared memory to another, or over a connection that many share. */

export { Crossing, type CrossingOptions, newRings, type Rings } from './crossing.ts'
export type { Doorbell } from './link.ts'
export { loopback } from './loopback.ts'
export { Multiplexer } from './multiplexer.ts'
export { newRing, RingReader, RingWriter } from './ring.ts'
