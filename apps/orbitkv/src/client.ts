/** `orbitkv/client`: the client of a server's HTTP API. It loads no store. */

import './node-version.ts'

export * from '@orbitkv/client'
export { actorsOf } from './client-actors.ts'
