/** The HTTP and gRPC status of each error. */

import { OrbitError } from '@orbitkv/base'
import { GrpcError, status } from '@orbitkv/grpc'
import { errorBody, httpErrors, type Statuses } from '@orbitkv/http'

const codes = (...names: string[]): string[] => names.map((name) => `orders.${name}`)

export const statuses: Statuses = {
  400: codes('bad_request', 'bad_config', 'cross_shard'),
  403: codes('forbidden'),
  404: codes('not_found', 'unknown_instrument'),
  409: codes(
    'client_id_reused',
    'trade_id_reused',
    'report_id_reused',
    'halted',
    'retired',
    'has_open_orders',
    'illegal_transition',
    'overfill',
    'below_filled',
    'open_order_limit',
    'scale_changed',
  ),
  410: codes('events_trimmed', 'too_late'),
  412: codes('stale_version'),
  422: codes('off_tick', 'off_lot', 'price_band', 'quantity_limit', 'notional_limit', 'overflow', 'fill_price'),
  429: codes('rate_limit'),
  507: [...codes('too_many_instruments'), 'records.table_full'],
}

const grpcStatuses: Readonly<Record<number, number>> = {
  400: status.invalidArgument,
  401: status.unauthenticated,
  403: status.permissionDenied,
  404: status.notFound,
  409: status.failedPrecondition,
  410: status.outOfRange,
  412: status.aborted,
  422: status.invalidArgument,
  429: status.resourceExhausted,
  503: status.unavailable,
  504: status.deadlineExceeded,
  507: status.resourceExhausted,
}

/** An error without a code goes to `report`, and the client learns nothing of it. */
export function toStatus(error: unknown, report: (error: unknown) => void): GrpcError {
  if (error instanceof GrpcError) return error
  if (!(error instanceof OrbitError)) report(error)
  const body = errorBody(error instanceof OrbitError ? error : httpErrors.internal(), statuses)
  return new GrpcError(grpcStatuses[body.status] ?? status.internal, `${body.code}: ${body.message}`)
}
