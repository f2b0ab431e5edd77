/** The logic of typed keyspaces that needs no store. The client imports typed-rules.ts instead, and loads merges later. */

export { merged } from './merged.ts'
export * from './typed-rules.ts'
