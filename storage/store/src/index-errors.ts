/** The store errors that the client throws in indexed writes, merges and transactions. A browser loads them with its second chunk. */

import { defineErrors, type ErrorDetails, OrbitError } from '@orbitkv/base'

const area = 'store'

export const indexErrors = defineErrors(area, {
  conflict: { retry: 'no', text: 'the key is at revision {found}, expected {expected} (0 means absent)' },
  index_failed: { retry: 'no', text: 'cannot add {key} to index {index} of {keyspace}: {problem}' },
  index_changed: {
    retry: 'no',
    text: 'the index {index} of {keyspace} was built with another function; declare it with version: {version} to rebuild it',
  },
  merge_without_result: {
    retry: 'no',
    text: 'the merge of {key} in {keyspace} returned nothing; return the value to keep it, or deleteRecord to delete it',
  },
  transformed_twice: {
    retry: 'no',
    text: 'the merge of {key} in {keyspace} changed {field}, which the schema would transform a second time; use put, or transform the value outside the schema',
  },
  not_a_number: { retry: 'no', text: 'the value at {key} in {keyspace} is {found}: {by} cannot be added to it' },
  counter_too_large: {
    retry: 'no',
    text: 'the counter at {key} in {keyspace} would exceed {max}; use a bigint codec',
  },
  snapshot_not_whole: {
    retry: 'later',
    text: 'a snapshot may have part of a transaction; try again, or at another time',
  },
  transaction_read_only: { retry: 'no', text: 'cannot write in a readOnly transaction' },
  transaction_not_awaited: {
    retry: 'no',
    text: 'a transaction wrote after its function had returned, so nothing was committed; await each call that uses it',
  },
  not_unique: { retry: 'no', text: '{key} in {keyspace} conflicts with {other} in the unique index {index}' },
})

/** `store.not_unique`, with the way on if the duplicate is null, and any further `advice`. */
export function notUnique(details: ErrorDetails, isNull: boolean, advice = ''): OrbitError {
  const spec = indexErrors.specs.not_unique
  const text = spec.text + advice + (isNull ? '; use skipNull to leave out null' : '')
  return new OrbitError('store.not_unique', { ...spec, text }, details)
}
