/** The order routes of the HTTP API. */

import type { Route } from '@orbitkv/http'
import { type OrdersApi, Session } from '../session.ts'
import { statuses } from '../statuses.ts'
import { commandRoutes } from './commands.ts'
import { marketRoutes, ruleRoutes } from './instruments.ts'
import { listRoutes, orderRoutes } from './orders.ts'

export function ordersRoutes(api: OrdersApi): Route[] {
  return [commandRoutes, orderRoutes, listRoutes, marketRoutes, ruleRoutes]
    .flatMap((routesFor) => routesFor((request) => new Session(api, request.caller, { job: request.job })))
    .map((one) => ({ ...one, statuses }))
}
