/** Settings of the default engine: those of the log, and those of its indexes. */

import { bytes, config, count, flag, MiB, type Values } from '@orbitkv/base'
import { logSettings, segmentRelations } from '@orbitkv/log/config'

export const logConfig = config(
  {
    ...logSettings.settings,
    prefault: flag({
      default: false,
      why: 'Load segments into memory on open, up to residentBytesMax',
    }),
    hugePages: flag({
      default: true,
      why: 'Use 2 MiB pages for the index; process-wide, set by the store opened last',
    }),
    numaNode: count({
      default: -1,
      min: -1,
      max: 1023,
      why: 'Preferred NUMA node for index memory; -1 leaves it to the operating system',
    }),
    pointIndex: flag({
      default: true,
      why: 'Keep a hash table of all keys (13 to 15 bytes each); without it, point reads take up to twice as long',
    }),
    indexBytesMax: bytes({
      default: 0,
      min: 0,
      max: 2 ** 53 - 1,
      why: 'Index memory beyond which new keys are refused; if unset, it follows from the memory of the container or machine; 0 for no limit',
    }),
  },
  logRelations,
)

/** Compaction and checkpoints offer to pause this often in `sliceMs`. With a backlog, several pieces run together. */
export const piecesPerSlice = 4

/** The smallest allowed `indexBytesMax`. The empty index tables alone would exceed a lower limit. */
const indexBytesMaxMin = 1 * MiB

/** Checks the constraints between settings and returns a message for each violation. */
export function logRelations(values: {
  readonly zeroAheadBytes: number
  readonly segmentBytes: number
  readonly indexBytesMax: number
}): string[] {
  const { indexBytesMax } = values
  const faults = segmentRelations(values)
  if (indexBytesMax > 0 && indexBytesMax < indexBytesMaxMin) {
    faults.push(`indexBytesMax must be 0, for no limit, or at least ${indexBytesMaxMin}`)
  }
  return faults
}

export type LogConfig = Values<typeof logConfig.settings>
