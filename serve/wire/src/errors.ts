/** Errors of the wire formats; documented in docs/errors.md. */

import { defineErrors } from '@orbitkv/base'
import { readErrors } from './malformed.ts'

export const wireErrors = defineErrors('wire', {
  ...readErrors.specs,
  too_large: { retry: 'no', text: 'the batch or transaction has {count} {what}; the limit is {countMax}; split it' },
})
