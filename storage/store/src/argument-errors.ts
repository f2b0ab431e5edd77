/**
 * The store errors that the client also throws. They are kept apart from errors.ts, so that browser bundles do not
 * include the other errors.
 */

import { defineErrors } from '@orbitkv/base'

const area = 'store'

export const argumentErrors = defineErrors(area, {
  bad_argument: { retry: 'no', text: '{name} must be {expected}, not {found}' },
  bad_range: { retry: 'no', text: '{problem}' },
  unknown_option: { retry: 'no', text: '{call} has no option "{name}"; it takes {takes}' },
  undefined_option: { retry: 'no', text: 'the option {name} of {call} is undefined; give it a value, or leave it out' },
  invalid_value: { retry: 'no', text: 'invalid value for {key} in {keyspace}: {issue}' },
  bad_record: { retry: 'no', text: 'cannot decode the record at {key} in {keyspace}: {problem}' },
  value_codec: {
    retry: 'no',
    text: 'the keyspace {keyspace} has the value codec {found}, not {asked}; use that codec, or copy the values to a new keyspace',
  },
  no_such_index: { retry: 'no', text: 'the keyspace {keyspace} has no index {index}; declare it and call ready' },
  schema_async: { retry: 'no', text: 'the schema of {keyspace} returned a promise; it must be synchronous' },
})
