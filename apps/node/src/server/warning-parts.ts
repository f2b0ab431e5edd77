/** The tables of warnings, for the test that compares them with the shipped alerts. */

export { watchedCounters } from './monitoring/failure-warnings.ts'
export { warningKinds } from './monitoring/warnings.ts'
