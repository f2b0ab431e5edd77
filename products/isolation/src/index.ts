/** Runs an actor module in child processes. */

export { IsolatedCode, type IsolationOptions } from './isolated-code.ts'
export type { CodeLocation } from './messages.ts'
