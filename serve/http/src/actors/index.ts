/** The routes through which applications reach actors, for a server and for a handler in the application itself. */

export { callRoutes, followRoutes } from './call-routes.ts'
export { type ActorHandler, type HandlerOptions, mountActors } from './handler.ts'
export { ownerRoutes, relayPath } from './owner-routes.ts'
export * from './requests.ts'
export { actorRoutes } from './routes.ts'
