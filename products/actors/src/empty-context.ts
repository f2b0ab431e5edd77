/**
 * Runs code outside every `AsyncLocalStorage`. Applications keep a visitor's cookies or tenant there, and a timer inherits
 * those of whichever request happened to set it.
 */

import { AsyncResource } from 'node:async_hooks'

/** The symbols under which a resource keeps its context: from Node 24 on, and before. */
const contextNames = ['context_frame', 'kResourceStore']

/**
 * Node has no function for this. A snapshot would not do, because even this module may be loaded during a request. Each
 * call gets a resource of its own, since `enterWith` changes the resource on Node 22.
 */
export function inEmptyContext<Result>(run: () => Result): Result {
  const resource = new AsyncResource('OrbitActor')
  for (const key of Object.getOwnPropertySymbols(resource)) {
    if (contextNames.includes(key.description!)) Reflect.set(resource, key, undefined)
  }
  return resource.runInAsyncScope(run)
}
