/** The store errors that the client throws in indexed writes. Like argument-errors.ts, this keeps browser bundles small. */

import { defineErrors } from '@orbitkv/base'

const area = 'store'

export const indexErrors = defineErrors(area, {
  conflict: { retry: 'no', text: 'the key is at revision {found}, expected {expected} (0 means absent)' },
  index_failed: { retry: 'no', text: 'cannot add {key} to index {index} of {keyspace}: {problem}' },
  index_changed: {
    retry: 'no',
    text: 'the index {index} of {keyspace} was built with another function; declare it with version: {version} to rebuild it',
  },
  not_unique: { retry: 'no', text: '{key} in {keyspace} conflicts with {other} in the unique index {index}' },
})
