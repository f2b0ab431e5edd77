/** The client for Bun, and for runtimes other than Node that load it without a bundler. Nothing that it imports may import Node. */

import { type Connect, type CreateClient, connectWith, createClientWith } from './client.ts'
import { nodeHttp } from './node-http.ts'
import type { Platform } from './platform.ts'
import { fetchHttp, openWebSocket } from './web-platform.ts'

export * from './exports.ts'

const platform: Platform = {
  // Jest's jsdom environment has no fetch, and fetch has no TLS options.
  http: (options) =>
    typeof fetch === 'function' && options.tls === undefined ? fetchHttp(options) : nodeHttp(options),
  openSocket: openWebSocket,
}

export const connect: Connect = /* @__PURE__ */ connectWith(platform)
export const createClient: CreateClient = /* @__PURE__ */ createClientWith(platform)
