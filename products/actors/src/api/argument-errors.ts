/**
 * The actor errors that the remote client also throws. They are separate from errors.ts so that browser bundles do not
 * include the other errors.
 */

import { defineErrors } from '@orbitkv/base'

const area = 'actors'

export const argumentErrors = defineErrors(area, {
  bad_argument: { retry: 'no', text: '{name} must be {expected}' },
  unknown_type: { retry: 'no', text: 'there is no actor type {type}' },
  unknown_method: { retry: 'no', text: 'actor type {type} has no {kind} {name}' },
  not_json: { retry: 'no', text: '{what} cannot be stored as JSON: {path} is {found}' },
  too_large: { retry: 'no', text: '{what} exceeds the limit of {max} {unit}' },
})
