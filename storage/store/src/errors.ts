/** Errors of the store; documented in docs/errors.md. */

import { defineErrors } from '@orbitkv/base'
import { argumentErrors } from './argument-errors.ts'
import { indexErrors } from './index-errors.ts'

export const storeErrors = defineErrors('store', {
  ...argumentErrors.specs,
  ...indexErrors.specs,
  no_such_lease: { retry: 'no', text: 'lease {id} does not exist or has ended' },
  closed: { retry: 'no', text: 'the store in {path} is closed' },
  not_leader: {
    retry: 'now',
    text: 'the store in {path} is not the leader, or was not when the request began; retry on the leader',
  },
  stalled: {
    retry: 'no',
    text: 'the disk of {path} became full or busy during a write, which will take effect once the disk accepts it; free disk space',
  },
  leadership_lost: {
    retry: 'later',
    text: 'the store in {path} lost leadership before the request committed; a write may or may not take effect',
  },
  snapshot_closed: { retry: 'no', text: 'the snapshot of revision {revision} is closed' },
  committed: { retry: 'no', text: 'this batch is already committed; create another with store.batch()' },
  transaction_conflict: {
    retry: 'later',
    text: 'the transaction conflicted {attempts} times and did not commit; retry, or raise attempts',
  },
  transaction_ended: {
    retry: 'no',
    text: 'the transaction has ended; use it only inside its function',
  },
  transaction_too_old: {
    retry: 'now',
    text: 'the transaction reads revision {revision}, which is no longer kept (the oldest is {oldest}): make it shorter, or keep more history',
  },
  transaction_too_large: {
    retry: 'no',
    text: 'the transaction has {size} {unit}; the limit is {max}; split it, or use readOnly',
  },
  transactions_open: { retry: 'later', text: '{open} transactions are open; the limit is {max}' },
  inside_transaction: {
    retry: 'no',
    text: 'cannot write to the store inside a synchronous transaction; use tx.put and tx.delete',
  },
  keyspace_codec: {
    retry: 'no',
    text: 'keyspace {keyspace} uses the key codec {found}, not {asked}; declare `key` and `partitioned` as its first writer did, or use another name',
  },
  directory_damaged: {
    retry: 'no',
    text: 'cannot open keyspace {keyspace}: the keyspace directory is damaged; run `orbit verify`, then restore or repair',
  },
  inside_merge: { retry: 'no', text: 'a merge function must not write; return the new value instead' },
  index_outdated: {
    retry: 'no',
    text: 'index {index} of {keyspace} is stored as version {version}, which this program declares differently; declare a higher version, or remove it with dropIndex',
  },
  index_undeclared: {
    retry: 'no',
    text: 'index {index} of {keyspace} is not declared; declare it, or remove it with dropIndex',
  },
  index_building: { retry: 'later', text: 'the index {index} of {keyspace} {state}: await its ready()' },
  index_not_built: {
    retry: 'later',
    text: 'no process is building the index {index} of {keyspace}; declare it in the process that writes the store',
  },
  index_not_then: {
    retry: 'no',
    text: 'index {index} of {keyspace} was built at revision {built} and cannot be read at revision {asked}',
  },
  key_of_server: {
    retry: 'no',
    text: 'the key {key} holds a Redis collection (type {tag}); change or delete it through the server',
  },
  bad_ttl: { retry: 'no', text: 'ttl is {value}: it must be a whole number of milliseconds from 1 to {max}' },
  cache_full: {
    retry: 'later',
    text: 'the write needs {needBytes} bytes, but {heldBytes} of the {bytesMax} cache bytes cannot be evicted: delete keys, or raise cacheBytesMax (store.cache_bytes_max; Redis maxmemory)',
  },
  lease_exists: { retry: 'no', text: 'lease {id} already exists; choose another id or omit it' },
  watch_slow: {
    retry: 'now',
    text: 'the watch consumer is more than {bufferBytes} bytes behind; resume with from: {resumeFrom}',
  },
  watch_crowded: {
    retry: 'later',
    text: '{max} next() calls are already pending on this watch; await them first',
  },
  watch_threw: { retry: 'no', text: 'watch callback threw: {reason}' },
  pin_broken: {
    retry: 'now',
    text: 'the {holder} held revision {revision} beyond {limit} and was released; restart from a newer revision',
  },
})
