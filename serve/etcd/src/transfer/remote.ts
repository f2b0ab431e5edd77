/** Reads the keys, leases and accounts of a running etcd, without changing anything on it. */

import type { ConnectionOptions } from 'node:tls'
import { GrpcClient, GrpcError, type Method, status } from '@orbitkv/grpc'
import type { DiskFile } from '@orbitkv/runtime'
import { etcdErrors } from '../errors.ts'
import { rpc } from '../wire/methods.ts'
import { lockedAccounts, type Page, readContents, type Source } from './contents.ts'
import { readSnapshotFile } from './files.ts'

export interface RemoteEtcd {
  /** `http://HOST:PORT` or `https://HOST:PORT` */
  readonly url: string
  readonly tls?: ConnectionOptions
  readonly login?: { readonly name: string; readonly password: string }
}

const requestTimeoutMs = 60_000

/**
 * Reads the contents of a remote etcd. If an empty `scratch` file is given, a snapshot is downloaded into it. A
 * snapshot is unaffected by compaction and includes the users. Without the file, or without permission to take a
 * snapshot, the keys are read with Range calls instead. Throws `etcd.source_failed`.
 */
export async function* readRemote(remote: RemoteEtcd, signal: AbortSignal, scratch?: DiskFile): AsyncGenerator<Page> {
  const { url, tls, login } = remote
  const client = new GrpcClient(url, tls)
  const close = (): void => client.close()
  const call = <Request, Response>(method: Method<Request, Response>, request: unknown): Promise<Response> =>
    client.call(method, request as never, AbortSignal.timeout(requestTimeoutMs))
  const source = ((name, request) => call<unknown, unknown>(rpc[name], request)) as Source
  let needsLogin = login !== undefined
  /**
   * Ignores an error that means an optional RPC is denied or unimplemented. A denial also shows that the source
   * requires authentication, which may be the only sign of that for a client that uses a certificate.
   */
  function ifUnavailable(error: unknown): undefined {
    if (!(error instanceof GrpcError)) throw error
    // Older versions of etcd report a missing right with the status UNKNOWN.
    if (/permission denied/.test(error.message)) needsLogin = true
    else if (error.status !== status.unimplemented) throw error
  }
  signal.addEventListener('abort', close)
  try {
    if (login !== undefined) client.metadata.token = (await call(rpc.authenticate, login)).token
    else if ((await call(rpc.authStatus, {}).catch(ifUnavailable))?.enabled) needsLogin = true
    const isSaved = scratch !== undefined && (await saveSnapshot(client, scratch).catch(ifUnavailable))
    let revision = 0
    let hasAccounts = false
    for await (const page of isSaved ? readSnapshotFile(scratch) : readContents(source)) {
      revision = page.revision
      hasAccounts ||= page.accounts !== undefined
      yield page
    }
    if (needsLogin && !hasAccounts) yield { revision, leases: [], kvs: [], accounts: lockedAccounts }
  } catch (error) {
    throw etcdErrors.source_failed({ source: url, reason: (error as Error).message }, error)
  } finally {
    signal.removeEventListener('abort', close)
    close()
  }
}

async function saveSnapshot(client: GrpcClient, file: DiskFile): Promise<true> {
  const stream = client.stream(rpc.snapshot)
  stream.send({})
  stream.end()
  for (let offset = 0; ; ) {
    const timeout = AbortSignal.timeout(requestTimeoutMs)
    timeout.addEventListener('abort', stream.cancel)
    const { done, value } = await stream.responses
      .next()
      .finally(() => timeout.removeEventListener('abort', stream.cancel))
    if (done) return true
    file.write(value.blob, 0, value.blob.length, offset)
    offset += value.blob.length
  }
}
