/** The building blocks of the command line, for tests and tools. */

export { Arguments, parseArguments } from './cli/args/parse.ts'
export { commands } from './cli/catalogue.ts'
export { type ExitCode, exitCodes } from './cli/exit-codes.ts'
export { differences, type Field, type Fields, type Schema, schemas } from './cli/schemas.ts'
export { type ConfigFault, type ConfigNote, type Configuration, loadConfig } from './config/load.ts'
export { cliErrors } from './errors.ts'
export { type LogFields, type LogFormat, type Logger, makeLogger } from './server/log.ts'
export { version } from './version.ts'
