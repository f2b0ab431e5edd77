/** Settings of the log, which every backend has. */

import { bytes, choice, config, day, duration, flag, KiB, MiB, text, type Values } from '@orbitkv/base'
import { defaultLimits, valueBytesMaxMax } from '@orbitkv/engine'
import { segmentBytesMax } from './segments/format.ts'

export const logSettings = config(
  {
    segmentBytes: bytes({
      default: 64 * MiB - 64 * KiB,
      min: 16 * KiB,
      max: segmentBytesMax,
      why: 'Size of a segment file, the unit of recovery and compaction; from 64 MiB, each new one triggers a garbage collection',
    }),
    segmentMs: duration({
      default: 0,
      min: 0,
      max: 366 * day,
      why: 'A write starts a new segment once the current one has been written for this long; each keeps a file open; 0 rotates only by size',
    }),
    zeroAheadBytes: bytes({
      default: 1 * MiB,
      min: 4 * KiB,
      max: 64 * MiB,
      why: 'Disk space allocated ahead of the log, so that a full disk is detected before a write',
    }),
    zeroAhead: flag({
      default: true,
      why: 'Fill allocated space with zeros, which speeds up syncs; turn off if writes are not synced',
    }),
    directCommits: choice({
      default: 'auto',
      choices: ['auto', 'on', 'off'],
      why: 'Commit synced writes past the page cache, on Linux with ext4 or XFS; auto is on in a server and off in a library',
    }),
    reserveBytes: bytes({
      default: 4 * MiB,
      min: 0,
      max: 1024 * MiB,
      why: 'Disk space held back so that deletes work on a full disk',
    }),
    reserveDirectory: text({
      default: '',
      why: 'Directory, on the same disk, of one reserve for several stores; if empty, each store or cluster node has its own',
    }),
    sliceMs: duration({
      default: 1,
      min: 1,
      max: 1000,
      why: 'Longest time before compaction and checkpoints yield to the event loop',
    }),
    checkpointBytes: bytes({
      default: 256 * MiB,
      min: 0,
      max: 1024 * 1024 * MiB,
      why: 'Bytes written between index checkpoints, which shorten startup; 0 disables them',
    }),
    checksums: choice({
      default: 'entry',
      choices: ['entry', 'always'],
      why: 'Verify a record on its first read from a file (entry) or on every read (always)',
    }),
    compression: choice({
      default: 'none',
      choices: ['none', 'zstd'],
      why: 'Compression of compacted segments; saves space on text and slows uncached reads',
    }),
    unpackedBytesMax: bytes({
      default: 64 * MiB,
      min: 1 * MiB,
      max: 1024 * 1024 * MiB,
      why: 'Size of the cache of decompressed blocks',
    }),
    scrubBytesPerSecond: bytes({
      default: 10 * MiB,
      min: 0,
      max: 1024 * MiB,
      why: 'Read rate of the background checksum scrub; 0 disables it',
    }),
    scrubEveryMs: duration({
      default: 7 * 24 * 3_600_000,
      min: 60_000,
      max: 20 * 24 * 3_600_000,
      why: 'Interval between scrubs of a segment or table',
    }),
    adviseRandom: flag({
      default: true,
      why: 'Read one page per page fault instead of the full read-ahead of the device',
    }),
    residentBytesMax: bytes({
      default: 0,
      min: 0,
      max: 2 ** 53 - 1,
      why: 'Page cache limit for sealed segments; 0 leaves it to the operating system',
    }),
    imageBytesMax: bytes({
      default: 4096 * MiB,
      min: 0,
      max: 2 ** 53 - 1,
      why: 'Private memory for recently written segments; at most an eighth of RAM, and none with residentBytesMax',
    }),
    storedBytesMax: bytes({
      default: 0,
      min: 0,
      max: 2 ** 53 - 1,
      why: 'Total size of segments beyond which puts are refused; 0 for no limit',
    }),
    valueBytesMax: bytes({
      default: defaultLimits.valueBytesMax,
      min: 1,
      max: valueBytesMaxMax,
      why: 'Largest accepted value',
    }),
  },
  segmentRelations,
)

/** Checks the constraints between settings and returns a message for each violation. */
export function segmentRelations(values: { readonly zeroAheadBytes: number; readonly segmentBytes: number }): string[] {
  return values.zeroAheadBytes > values.segmentBytes ? ['zeroAheadBytes must be at most segmentBytes'] : []
}

export type LogSettings = Values<typeof logSettings.settings>

export function wantsDirectCommits({ directCommits, zeroAhead }: LogSettings): boolean {
  return directCommits === 'on' && zeroAhead
}
