/** The order store: its shard service, its client API and its archives. */

export type { ArchiveLocation, ArchiveRange } from './archive/archive.ts'
export * from './archive/index.ts'
export { Book } from './book/book.ts'
export { describeKeyspace } from './book/instruments.ts'
export { CallBatcher, isRepeatable } from './call-batcher.ts'
export type { Settle } from './commands/executor.ts'
export {
  type ArgumentKind,
  assertFields,
  assertReportFields,
  assertTypeOf,
  fieldsOf,
  isReturned,
  reportFieldsOf,
  reportValueOf,
} from './commands/fields.ts'
export {
  assertInstrumentName,
  type InstrumentRules,
  parseRuleSet,
  problemOf,
  type RuleSet,
  ruleNames,
} from './commands/rules.ts'
export { type EmbeddedOptions, type EmbeddedOrders, openOrders } from './embedded.ts'
export * from './encoded/index.ts'
export { ordersErrors } from './errors.ts'
export { checkOrderOptions } from './options.ts'
export { Orders, type ReadOptions, type StreamOptions, withJob } from './orders.ts'
export type { ConnectedOrders, ConnectOrdersOptions, RemoteOrders } from './remote-types.ts'
export { type OrdersOptions, type OrdersStats, ordersService } from './service.ts'
export * from './types.ts'
