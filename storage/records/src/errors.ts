/** Errors of record tables; documented in docs/errors.md. */

import { defineErrors } from '@orbitkv/base'

export const recordsErrors = defineErrors('records', {
  bad_definition: { retry: 'no', text: 'invalid definition of table {table}: {problem}' },
  incompatible: {
    retry: 'no',
    text: 'table {table} does not match its stored definition: {problem}; fields and enum values can only be appended',
  },
  newer_format: { retry: 'no', text: 'table {table} has format {version}; upgrade OrbitKV to open it' },
  already_open: { retry: 'no', text: 'the record tables of this store are already open' },
  closed: { retry: 'no', text: 'the {what} is closed' },
  bad_value: { retry: 'no', text: '{table}.{field} must be {expected}' },
  bad_query: { retry: 'no', text: 'invalid query on table {table}: {problem}' },
  duplicate: { retry: 'no', text: 'table {table} already has a record with the same {fields}' },
  not_found: { retry: 'no', text: 'table {table} has no record with this key' },
  stale_view: { retry: 'no', text: 'this record of table {table} has been deleted; use get for records that you keep' },
  overflow: { retry: 'no', text: 'the sum of {table}.{field} would exceed 2^53 - 1' },
  table_full: { retry: 'later', text: 'table {table} has reached its limit of {max} records' },
  bad_transaction: { retry: 'no', text: 'invalid use of a transaction: {problem}' },
  snapshot_too_old: { retry: 'no', text: 'more than {max} records have changed since this snapshot was taken' },
})
