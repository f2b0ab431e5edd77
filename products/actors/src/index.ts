/** Virtual actors: the public API, the shard service, and the gateway that reaches it. */

export * from './admin.ts'
export * from './api/index.ts'
export type { ActorCode } from './code.ts'
export { type ActorsConfig, actorsConfig } from './config.ts'
export { embedActors } from './embedded.ts'
export type { EventStep } from './feeds.ts'
export { ActorGateway, type GatewayCallOptions, type SenderOptions } from './gateway.ts'
export { Registry } from './registry.ts'
export type { ActorObserver } from './runtime/environment.ts'
export { type ActorService, type ActorServiceOptions, actorService, type TraceCall } from './runtime/service.ts'
export { describeKeyspace } from './storage/keys.ts'
export { slotOfActorRecord } from './storage/sweep.ts'
