/** Reads the contents of a running etcd. It only reads. */

import type { ConnectionOptions } from 'node:tls'
import { GrpcClient, type Method } from '@orbitkv/grpc'
import { etcdErrors } from '../errors.ts'
import { rpc } from '../wire/methods.ts'
import { type Page, readContents, type Source } from './contents.ts'

export interface RemoteEtcd {
  /** `http://HOST:PORT` or `https://HOST:PORT` */
  readonly url: string
  readonly tls?: ConnectionOptions
  readonly login?: { readonly name: string; readonly password: string }
}

const requestTimeoutMs = 60_000

/** Error: `etcd.source_failed`. */
export async function* readRemote({ url, tls, login }: RemoteEtcd, signal: AbortSignal): AsyncGenerator<Page> {
  const client = new GrpcClient(url, tls)
  const close = (): void => client.close()
  const call = <Request, Response>(method: Method<Request, Response>, request: unknown): Promise<Response> =>
    client.call(method, request as never, AbortSignal.timeout(requestTimeoutMs))
  signal.addEventListener('abort', close)
  try {
    if (login !== undefined) client.metadata.token = (await call(rpc.authenticate, login)).token
    yield* readContents(((name, request) => call<unknown, unknown>(rpc[name], request)) as Source)
  } catch (error) {
    throw etcdErrors.source_failed({ source: url, reason: (error as Error).message }, error)
  } finally {
    signal.removeEventListener('abort', close)
    close()
  }
}
