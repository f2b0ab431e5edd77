/** The parts that keep a server's users, for a test that runs them on a simulated cluster. */

export { accessOf } from './access.ts'
export { clusterHandle } from './cluster/handle.ts'
export { shareInCluster } from './cluster/users.ts'
export type { WorkerContext } from './component.ts'
export { nodeWarnings } from './monitoring/warnings.ts'
export { UsersWatch } from './users-watch.ts'
