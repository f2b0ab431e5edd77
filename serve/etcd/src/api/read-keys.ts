/** Lets another server in this process, such as the web console, read etcd keys with the rights of an etcd client. */

import type { AccessRegistry } from '@orbitkv/access'
import type { Router } from '@orbitkv/routing'
import type { Clock } from '@orbitkv/runtime'
import { failures } from '../wire/failures.ts'
import { RangeRequest, type RangeResponse } from '../wire/kv.ts'
import { Access } from './access.ts'
import { Backend } from './backend.ts'
import { Members } from './members.ts'
import { checkRange } from './validate.ts'

export interface KeyReaderContext {
  readonly router: Router
  readonly clock: Clock
  readonly registry: AccessRegistry
}

export interface KeyReaderClient {
  readonly address: string
  /** Used only if the API requires a login. */
  readonly login?: { readonly name: string; readonly password: string } | undefined
}

/** Reads a range. It is read in a single call, so pass a small `limit`. Rejects with a GrpcError. */
export async function readKeys(
  { router, clock, registry }: KeyReaderContext,
  { address, login }: KeyReaderClient,
  range: Pick<RangeRequest, 'key' | 'limit'> & Partial<Pick<RangeRequest, 'range_end' | 'keys_only'>>,
): Promise<RangeResponse> {
  const request = RangeRequest.create(range)
  checkRange(request)
  const backend = new Backend(router, clock, new Members(undefined, clock), new Access(registry, clock))
  const peer = { address, certificateName: undefined }
  const unlessOpen = (error: Error): undefined => {
    if (error.message !== failures.authNotEnabled().message) throw error
  }
  const session = login && (await backend.call('authenticate', { ...login, peer }, 'server').catch(unlessOpen))
  return backend.call('range', request, { peer, token: session?.token, startedAt: clock.now() })
}
