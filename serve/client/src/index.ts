/** The client on Node, published as `orbitkv/client`. Other runtimes get browser.ts or web.ts. */

import { isDirectoryPath } from '@orbitkv/runtime/local-socket'
import { realSharedTimers } from '@orbitkv/runtime/portable'
import { type Connect, type CreateClient, connectWith, createClientWith } from './client.ts'
import { connectToDirectory } from './directory.ts'
import { nodeHttp } from './node-http.ts'
import { openNodeSocket } from './node-socket.ts'

export * from './exports.ts'

const platform = { http: nodeHttp, openSocket: openNodeSocket, timers: realSharedTimers }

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

/**
 * Returns a client at once, which connects at its first use. In a web page, the URL may be a path on the page's origin.
 *
 * @example
 * import { actorsOf, createClient } from 'orbitkv/client'
 *
 * export const actors = actorsOf(createClient('/orbit', { reconnect: 'always' }))
 */
export const createClient: CreateClient = createClientWith(platform)
