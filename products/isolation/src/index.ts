/** Runs an actor module in child processes. */

export { IsolatedCode } from './isolated-code.ts'
export type { CodeLocation } from './messages.ts'
