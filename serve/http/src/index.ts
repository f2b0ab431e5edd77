/** The HTTP API, its standard routes, and what other features need to add routes. */

export { Caller, isLoopback, parseCredentials, type SharedAccess } from './access.ts'
export { HttpApi } from './api.ts'
export { type HttpLimits, httpConfig } from './config.ts'
export { Dispatcher } from './dispatcher.ts'
export { errorBody, httpErrors, type Statuses } from './errors.ts'
export * as fields from './fields.ts'
export { type ApiRequest, type Route, rawBody, route, type ServerEvent } from './route.ts'
export { idempotencyOf } from './routes/common.ts'
export { addStandardRoutes } from './routes/index.ts'
export type { ClusterNode, ServerInfo } from './routes/server.ts'
