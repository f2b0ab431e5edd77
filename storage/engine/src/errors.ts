/** Errors that any engine may throw; documented in docs/errors.md. */

import { defineErrors, hasCode, type OrbitError, unlessCode } from '@orbitkv/base'
import { isTemporary } from '@orbitkv/runtime'
import type { Fault } from './contract.ts'

/** Marks a sharded directory, which holds one store per subdirectory (docs/formats/shards-v1.md). */
export const shardsFileName = 'shards.json'

export const engineErrors = defineErrors('engine', {
  key_too_large: { retry: 'no', text: 'the key has {bytes} bytes; the limit is {max}' },
  value_too_large: {
    retry: 'no',
    text: 'the value has {bytes} bytes; the limit is {max}; split it, or raise valueBytesMax (store.value_bytes_max; up to 16 MiB)',
  },
  batch_too_large: { retry: 'no', text: 'the batch has {size} {unit}; the limit is {max}; split it' },
  full: {
    retry: 'later',
    text: 'no space left in {path}: free disk space or delete keys; reads and deletes still work',
  },
  store_full: {
    retry: 'later',
    text: 'the store uses {bytes} of the {max} bytes allowed by storedBytesMax (persistence.mmap.file_size_gb): delete keys or raise the limit',
  },
  index_full: {
    retry: 'later',
    text: 'the index uses {bytes} of the {max} bytes allowed by indexBytesMax (store.index_bytes_max) or by the memory of the container or machine, so new keys are refused: delete keys, add memory or raise the limit, or move to the lsm_tree backend, which keeps keys on disk (orbit convert)',
  },
  log_too_large: {
    retry: 'later',
    text: 'the index has reached its limit of {pieces} log regions (a segment, or 64 MiB of one): compact, or raise segmentBytes',
  },
  read_only: { retry: 'no', text: '{path} is open for reading only: {reason}' },
  opening: {
    retry: 'later',
    text: 'a writer has been opening the store in {path} for {seconds} seconds; retry later',
  },
  poisoned: {
    retry: 'no',
    text: 'a write to {path} failed ({reason}); unacknowledged writes may be lost; close and reopen the store',
  },
  closed: { retry: 'no', text: 'the store in {path} is closed' },
  published: { retry: 'no', text: 'cannot truncate after position {position}: the log is published up to {published}' },
  compacted: { retry: 'no', text: '{what} {asked} is no longer kept; the oldest is {oldest}' },
  not_yet: { retry: 'later', text: 'revision {asked} does not exist yet; the newest is {newest}' },
  corrupt: {
    retry: 'no',
    text: '{file} is damaged at byte {offset}: {problem}; run `orbit verify`, then restore or repair',
  },
  newer_format: {
    retry: 'no',
    text: '{path} has format {found}, this version reads up to {known}; use a newer OrbitKV',
  },
  cold: {
    retry: 'later',
    text: 'the value is in cold storage and is being fetched; use an asynchronous read, or try again',
  },
  cold_failed: { retry: 'later', text: 'cannot read a value from cold storage: {reason}' },
  evicting: { retry: 'now', text: 'the key moved {tries} times while its pages were fetched' },
  sharded: {
    retry: 'no',
    text: '{path} is a sharded directory; serve it with `orbit serve`, or open one shard, such as {path}/shard-000',
  },
  not_a_store: {
    retry: 'no',
    text: '{path} holds {found} and no store; use a new or empty directory, or `orbit repair` if a store has lost its orbit.json',
  },
  wrong_backend: {
    retry: 'no',
    text: '{path} uses the backend {found}, not {wanted}; open it with {found}, or run `orbit convert --to {wanted}`',
  },
  package_missing: {
    retry: 'no',
    text: 'the backend {backend} cannot load {name} ({reason}); run `npm install {name}` (add --global if OrbitKV is installed globally)',
  },
  table_failed: { retry: 'no', text: 'the backend {backend} failed in {path}: {reason}' },
  stale_epoch: { retry: 'no', text: 'epoch {epoch} is stale: the log has reached epoch {current}' },
  bad_batch: { retry: 'no', text: 'cannot append replicated batches: {problem}' },
  bad_snapshot: { retry: 'no', text: 'cannot install the snapshot: {problem}' },
  not_supported: { retry: 'no', text: 'the engine {engine} cannot {what}' },
})

/** Whether the disk is full or busy, so that the same write can succeed later. */
export function isRefusal(error: unknown): boolean {
  return isTemporary(error) || hasCode(error, 'engine.full')
}

/** The corruption that an `engine.corrupt` error describes, or undefined for any other error. */
export function faultOf(error: unknown): Fault | undefined {
  if (!hasCode(error, 'engine.corrupt')) return undefined
  const { file, offset, problem } = (error as OrbitError).details
  return { file: String(file), offset: Number(offset), problem: String(problem) }
}

/** Returns the result of `read`, or undefined if it meets corruption. */
export function unlessCorrupt<Result>(read: () => Result): Result | undefined {
  return unlessCode('engine.corrupt', read)
}
