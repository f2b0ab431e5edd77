/** Errors of the order store; documented in docs/errors.md. A rejected command changes nothing. */

import { defineErrors, OrbitError } from '@orbitkv/base'

export const ordersErrors = defineErrors('orders', {
  bad_config: { retry: 'no', text: 'invalid order store configuration: {problem}' },
  scale_changed: {
    retry: 'no',
    text: '{instrument} stores each {what} with {scale} decimals, so its {rule} cannot be {value}',
  },
  newer_format: { retry: 'no', text: 'the orders of {instrument} have format {version}; upgrade OrbitKV to open them' },
  unreadable: { retry: 'no', text: 'stored orders of {instrument} cannot be read: {reason}' },
  already_open: { retry: 'no', text: 'the orders of this store are already open' },
  closed: { retry: 'no', text: 'the order store is closed' },
  unreachable: { retry: 'later', text: 'no order server has answered ({reason}); nothing was changed' },
  bad_request: { retry: 'no', text: '{field} must be {expected}' },
  forbidden: { retry: 'no', text: 'user {user} is not an operator and cannot {what}' },
  unknown_instrument: { retry: 'no', text: 'no rules are configured for instrument {instrument}' },
  too_many_instruments: { retry: 'no', text: 'the shard already has {max} instruments; retire those that have ended' },
  not_found: { retry: 'no', text: '{instrument} has no such order' },
  client_id_reused: { retry: 'no', text: 'this client order id already belongs to order {id}, which has other terms' },
  trade_id_reused: {
    retry: 'no',
    text: 'this trade id already belongs to the trade at event {sequence}, which has other terms',
  },
  report_id_reused: {
    retry: 'no',
    text: 'this report id already belongs to event {sequence} of order {id}, which has other terms',
  },
  too_late: { retry: 'no', text: 'it is too late to fill this order of {instrument}: {reason}' },
  cross_shard: {
    retry: 'no',
    text: 'an atomic batch must stay in one shard, but {instrument} and {other} are in different ones',
  },
  halted: { retry: 'later', text: '{instrument} is halted; its orders can only be reduced or cancelled' },
  retired: { retry: 'no', text: '{instrument} is retired; only its history can be read' },
  has_open_orders: {
    retry: 'no',
    text: '{instrument} cannot be retired with {count} open orders; halt it and cancel them first',
  },
  settle_missing: {
    retry: 'no',
    text: 'these orders have a settle function, without which they cannot change; {remedy}',
  },
  indexing: { retry: 'later', text: 'the trades of {instrument} from before the upgrade are still being indexed' },
  not_settled: { retry: 'no', text: 'the settle function refused the change: {reason}' },
  off_tick: { retry: 'no', text: 'price {value} is not a multiple of the tick, {step}' },
  off_lot: { retry: 'no', text: 'quantity {value} is not a positive multiple of the lot, {step}' },
  price_band: { retry: 'no', text: 'price {value} is {relation} the limit of {limit}' },
  quantity_limit: { retry: 'no', text: 'quantity {value} is {relation} the limit of {limit}' },
  notional_limit: { retry: 'no', text: 'price times quantity is {relation} the limit of {limit}' },
  open_order_limit: { retry: 'later', text: 'the user already has {max} open orders in {instrument}' },
  rate_limit: { retry: 'later', text: 'the user has exceeded {max} orders a second in {instrument}' },
  overflow: { retry: 'no', text: '{what} would exceed {max}' },
  illegal_transition: { retry: 'no', text: 'cannot {command} order {id}: it is {state}' },
  stale_version: { retry: 'no', text: 'order {id} is at version {version}, not {expected}' },
  overfill: { retry: 'no', text: 'cannot {command} {value} of order {id}: {remaining} remains' },
  below_filled: { retry: 'no', text: 'the quantity of order {id} must stay above the {filled} that is filled' },
  fill_price: { retry: 'no', text: 'fill price {value} is worse than the limit of order {id}, {limit}' },
  events_trimmed: { retry: 'no', text: '{instrument} no longer has its events up to {trimmed}' },
  too_many_streams: { retry: 'later', text: 'the shard already has {max} waiting event streams' },
  package_missing: {
    retry: 'no',
    text: 'the archive needs the package {name}; install it: npm install {name} (add --global if OrbitKV is installed globally)',
  },
  archive_unavailable: { retry: 'later', text: 'the order archive is unavailable: {reason}' },
  archive_damaged: { retry: 'no', text: 'the order archive is damaged: {problem}; run `orbit orders repair-archive`' },
  archive_too_narrow: {
    retry: 'no',
    text: 'the orders of {instruments} stay in the store, because the column {column} in ClickHouse cannot hold {value}; {remedy}',
  },
  archive_missing: {
    retry: 'no',
    text: 'the archive lacks order {id} of {instrument}; put its file or row back (a restored store needs the archive of its original), or set archive.kept (archiveKeptMs) to less than its age, which leaves it out',
  },
  archive_mismatch: {
    retry: 'no',
    text: 'the archive lacks order {id} of {instrument} or holds a different one; unless it was deleted there, give each store an archive of its own',
  },
})

/**
 * Whether an error rejects only one command. Any other error may have interrupted a change, so it fails the whole
 * batch.
 */
export const isRejection = (error: unknown): error is OrbitError =>
  error instanceof OrbitError && error.code.startsWith('orders.')

export const isUnreadable = (error: unknown): error is OrbitError =>
  error instanceof OrbitError && /^(engine\.(corrupt|table_failed)$|disk\.|orders\.unreadable$)/.test(error.code)

/** Converts a read failure into `orders.unreadable` for this instrument. Rethrows any other error. */
export function asUnreadable(instrument: string, error: unknown): OrbitError {
  if (!isUnreadable(error)) throw error
  if (error.code === 'orders.unreadable') return error
  return ordersErrors.unreadable({ instrument, reason: error.message }, error)
}

/** The error of a rejected atomic batch: the failed command's error, with that command's index. */
export function withIndex(error: OrbitError, index: number): OrbitError {
  return Object.assign(
    new OrbitError(error.code, { retry: error.retry, text: '{message}' }, { message: error.message }),
    {
      details: { ...error.details, index },
    },
  )
}
