/** The protobuf path: commands and results stay encoded between the socket and the executor. */

export { EncodedCommands, EncodedOrders } from './encoded-orders.ts'
export type { Pipeline } from './pipeline.ts'
export type { Sender } from './run.ts'
