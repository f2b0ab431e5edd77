/** The HTTP API, its standard routes, and what other features need to add routes. */

export { Caller, isLoopback, parseCredentials, type SharedAccess } from './access.ts'
export { HttpApi, type HttpApiOptions } from './api.ts'
export { type HttpLimits, httpConfig } from './config.ts'
export { Dispatcher } from './dispatcher.ts'
export { type ErrorBody, errorBody, httpErrors, type Statuses } from './errors.ts'
export * as fields from './fields.ts'
export {
  type ApiReply,
  type ApiRequest,
  type EventSource,
  type Route,
  rawBody,
  route,
  type ServerEvent,
} from './route.ts'
export { idempotencyOf, sessionOptionsOf } from './routes/common.ts'
export { addStandardRoutes } from './routes/index.ts'
export type { ClusterNode, ClusterView, ServerInfo } from './routes/server.ts'
