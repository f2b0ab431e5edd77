/** Errors of the key-value service; documented in docs/errors.md. */

import { defineErrors, OrbitError } from '@orbitkv/base'
import { toPlainError } from '@orbitkv/routing'
import type { Outcome } from './messages.ts'

export const kvErrors = defineErrors('kv', {
  not_found: { retry: 'no', text: 'the key does not exist' },
  wrong_type: {
    retry: 'no',
    text: 'the key holds a Redis {type}; use the Redis protocol to read, change or delete it',
  },
  condition_failed: { retry: 'no', text: 'condition {index} does not hold; nothing was written' },
  cross_shard: {
    retry: 'no',
    text: 'the snapshot or revision does not cover every shard of the request; use a snapshot of all the keys that it reads',
  },
  spans_shards: {
    retry: 'no',
    text: 'the writes of this request need several shards, and were not run; send each to /v1/txn',
  },
  long_counter: {
    retry: 'no',
    text: 'an increment has found more than {max} bytes, so it and the later writes of this request were not run; send it as a merge, and then the others',
  },
  bad_token: { retry: 'no', text: 'invalid {name}: pass it exactly as the server returned it' },
  idempotency_mismatch: { retry: 'no', text: 'this idempotency key was already used for a different write' },
  stale_sequence: { retry: 'no', text: 'the client has since sent later writes on this lane; these were not run' },
  keyspace_indexed: {
    retry: 'no',
    text: 'keyspace {keyspace} has the index {index}, which this writer does not declare; write it from a program that does, or remove the index with dropIndex',
  },
  stale_entries: {
    retry: 'now',
    text: 'a record of {keyspace} has changed since its index entries were computed; read it again',
  },
  index_missing: {
    retry: 'no',
    text: 'the index {index} of {keyspace} was dropped or never created; await its ready() as a user who may read and write the whole keyspace',
  },
  needs_upgrade: {
    retry: 'no',
    text: '{what} needs cluster version {needed}, and this cluster has {found}; upgrade every node first',
  },
  too_many_indexes: { retry: 'no', text: 'the keyspace {keyspace} would have more than {max} indexes' },
  too_many_keyspaces: { retry: 'no', text: 'the shard has {max} keyspaces already' },
  reply_too_large: {
    retry: 'now',
    text: 'the batch has read more than {max} bytes from one shard; send this read in another request',
  },
  watch_interrupted: { retry: 'now', text: 'the watch was interrupted ({reason}); resume it from its last cursor' },
  too_many_watches: { retry: 'later', text: 'the shard has {max} watches open already' },
})

/** An error without a code is a bug, and fails the whole call. */
export function failedOutcome(error: unknown): Outcome<never> {
  if (!(error instanceof OrbitError)) throw error
  return { error: toPlainError(error) }
}
