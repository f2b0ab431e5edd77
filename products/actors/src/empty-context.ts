/**
 * Runs code outside every `AsyncLocalStorage`. Applications keep a visitor's cookies or tenant there, and a timer inherits
 * those of whichever request happened to set it.
 */

import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks'

export type InContext = <Result>(run: () => Result) => Result

/** From Node 24 on, a resource keeps its context in one map, under a symbol of this name. */
const frameName = 'context_frame'
/** Before that, it keeps each value under a symbol of this name. */
const storeName = 'kResourceStore'

/**
 * Node has no function for this. A snapshot would not do, because even this module may be loaded during a request. Each
 * call gets a resource of its own, since `enterWith` changes the resource on Node 22.
 */
export function inEmptyContext<Result>(run: () => Result): Result {
  const resource = new AsyncResource('OrbitActor')
  for (const key of contextKeysOf(resource)) Reflect.set(resource, key, undefined)
  return resource.runInAsyncScope(run)
}

/** The current values of all instances of `AsyncLocalStorage`. An empty context has none. */
export function contextValues(): unknown[] {
  const resource = new AsyncResource('OrbitActor')
  const values = contextKeysOf(resource).flatMap((key) => {
    const held = Reflect.get(resource, key)
    return key.description === frameName ? [...(held?.values() ?? [])] : [held]
  })
  return values.filter((value) => value !== undefined)
}

/** Returns a function that runs code in the current context. All empty contexts have the same function. */
export function captureContext(): InContext {
  return contextValues().length === 0 ? inEmptyContext : AsyncLocalStorage.snapshot()
}

function contextKeysOf(resource: AsyncResource): symbol[] {
  return Object.getOwnPropertySymbols(resource).filter((key) => [frameName, storeName].includes(key.description!))
}
