/** What other components add to the HTTP API. Importing this file does not load the HTTP server. */

import type { Route } from '@orbitkv/http'
import type { Address } from '@orbitkv/runtime'

export interface HttpExtensions {
  /** Components add their routes here when they start. */
  readonly routes: Route[]
  /** The advertised HTTP addresses of the cluster's members, including those that are restarting. */
  nodes: () => readonly (Address & { readonly id: string })[]
}

/** Creates a worker's empty set of extensions. Components get it with `worker.shared(httpExtensions)`. */
export function httpExtensions(): HttpExtensions {
  return { routes: [], nodes: () => [] }
}
