/** The error that a client's readers throw too. It is kept apart from errors.ts, so that browser bundles do not include the others. */

import { defineErrors } from '@orbitkv/base'

const area = 'wire'

export const readErrors = defineErrors(area, { malformed: { retry: 'no', text: 'malformed message: {problem}' } })
