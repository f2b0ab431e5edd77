/** Errors of the wire formats; documented in docs/errors.md. */

import { defineErrors } from '@orbitkv/base'

export const wireErrors = defineErrors('wire', {
  malformed: { retry: 'no', text: 'malformed message: {problem}' },
  too_large: { retry: 'no', text: 'the batch or transaction has {count} {what}; the limit is {countMax}; split it' },
})
