/** The building blocks of the command line, for tests and tools. */

export { commands } from './cli/catalogue.ts'
export { exitCodes } from './cli/exit-codes.ts'
export { differences, type Fields, schemas } from './cli/schemas.ts'
export { loadConfig } from './config/load.ts'
export { startRefusals } from './server/verdict/refusals.ts'
export { version } from './version.ts'
