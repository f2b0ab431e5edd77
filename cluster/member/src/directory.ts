/** Where a node keeps its files, and the errors of its setup. It loads quickly, because every command needs it. */

export { nodeErrors } from './node-errors.ts'

export function clusterPath(dataDirectory: string): string {
  return `${dataDirectory}/cluster`
}
