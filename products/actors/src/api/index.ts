/** The API for defining and calling actors. Importing it loads no store. */

export { argumentErrors } from './argument-errors.ts'
export { packBytes, unpackBody, unpackBytes } from './bytes.ts'
export { defineActor } from './define.ts'
export { actorErrors } from './errors.ts'
export { bodyOf, givenOf } from './json.ts'
export { actorLimits } from './limits.ts'
export { actorOptionNames } from './option-names.ts'
export { PublicError, publicErrorOf } from './public-error.ts'
export {
  checkId,
  checkOutputFrom,
  checkPosition,
  credentialsOf,
  idsIn,
  obtainCredentials,
  proxyTo,
  referenceTo,
  timeOf,
  typeNameOf,
} from './reference.ts'
export { runStatuses, runsOf } from './run-finder.ts'
export { TerminalError } from './terminal-error.ts'
export type * from './types.ts'
