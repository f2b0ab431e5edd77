/** What the kernel has read from disk on behalf of the calling thread. Only Linux tells, through the native addon. */

import { native } from '@orbitkv/native'

const counts = new Float64Array(2)

/** The thread's page faults that waited for the disk, and the bytes that it has read from it. Zeros if unknown. */
export function threadDiskReads(): { readonly faults: number; readonly bytes: number } {
  native?.threadDiskReads(counts)
  return { faults: counts[0], bytes: counts[1] * 512 }
}
