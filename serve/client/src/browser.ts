/** The client that bundlers take for browsers and edge runtimes. Nothing that it imports may import Node. */

import { type Connect, type CreateClient, connectWith, createClientWith } from './client.ts'
import type { Platform } from './platform.ts'
import { fetchHttp, openWebSocket } from './web-platform.ts'

export * from './exports.ts'

const platform: Platform = { http: fetchHttp, openSocket: openWebSocket }

export const connect: Connect = /* @__PURE__ */ connectWith(platform)
export const createClient: CreateClient = /* @__PURE__ */ createClientWith(platform)
