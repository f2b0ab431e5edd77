/** The client of the HTTP API, published as `orbitkv/client`. */

export { hasCode, OrbitError } from '@orbitkv/base'
export { connect } from './client.ts'
export { encodePathSegment } from './encoding.ts'
export { clientErrors, ServerError } from './errors.ts'
export type * from './types.ts'
