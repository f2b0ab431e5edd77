/** The routes that every server has. */

import type { Router } from '@orbitkv/routing'
import type { HttpApi } from '../api.ts'
import { batchRoute } from './batches.ts'
import { keyspacesRoute, rightsRoute } from './catalog.ts'
import { keyspaceRoute } from './indexes.ts'
import { keyRoutes } from './keys.ts'
import { leaseRoutes } from './leases.ts'
import { packedRoutes } from './packed.ts'
import { rangeRoutes } from './ranges.ts'
import { type ServerInfo, serverRoutes } from './server.ts'
import { streamsRoute } from './streams.ts'
import { tokenRoutes } from './tokens.ts'
import { transactionRoute } from './transactions.ts'
import { watchRoute } from './watch.ts'

export function addStandardRoutes(api: HttpApi, router: Router, info: ServerInfo): void {
  api.add(
    ...keyRoutes(router),
    batchRoute(router),
    transactionRoute(router),
    ...rangeRoutes(router),
    ...leaseRoutes(router),
  )
  api.add(...packedRoutes(router), ...tokenRoutes(api.attach(router, info)))
  api.add(keyspacesRoute(router, info.services), rightsRoute)
  api.add(watchRoute(router), streamsRoute, keyspaceRoute(router), ...serverRoutes(router, info, api.routes))
}
