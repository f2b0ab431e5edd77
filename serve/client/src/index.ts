/** The client on Node, published as `orbitkv/client`. Other runtimes get web.ts. */

import { hasCode, type OrbitError } from '@orbitkv/base'
import { isDirectoryPath } from '@orbitkv/runtime/local-socket'
import { type Connect, type CreateClient, connectWith, createClientWith } from './client.ts'
import { clientErrors } from './errors.ts'
import { nodeHttp } from './node-http.ts'
import { openNodeSocket } from './node-socket.ts'
import { ownerUrl, platformOf } from './owner.ts'
import type { Client, ConnectOptions } from './types.ts'

export * from './exports.ts'

const platform = { http: nodeHttp, openSocket: openNodeSocket }

/**
 * Connects to a server, a cluster, or a directory that another process has opened with `share`.
 * It tries each URL once, so a wrong address or password fails here.
 *
 * @example
 * import { connect } from 'orbitkv/client'
 *
 * const client = await connect('http://127.0.0.1:8080')
 * await client.put('greeting', 'hello')
 * console.log(await client.get('greeting'))
 * await client.close()
 */
export const connect: Connect = async (url, options) =>
  isDirectoryPath(url) ? connectToDirectory(url, options) : connectWith(platform)(url, options)

/** Connects to the owner of a directory. `onAbsent` is called whenever a connection to the owner fails. */
export async function connectToDirectory(
  url: string,
  options?: ConnectOptions,
  onAbsent?: () => void,
): Promise<Client> {
  try {
    return await connectWith(platformOf(url, onAbsent))(ownerUrl, options)
  } catch (error) {
    if (!hasCode(error, 'client.unreachable')) throw error
    const reason = `no process of this user has opened it with share: true (${(error as OrbitError).details.reason})`
    throw clientErrors.unreachable({ url, reason }, error)
  }
}

/**
 * Returns a client at once, which connects at its first use. In a web page, the URL may be a path on the page's origin.
 *
 * @example
 * import { actorsOf, createClient } from 'orbitkv/client'
 *
 * export const actors = actorsOf(createClient('/orbit', { reconnect: 'always' }))
 */
export const createClient: CreateClient = createClientWith(platform)
