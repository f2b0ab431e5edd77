/**
 * Keeps the rejections that `ctx` causes from ending the process, and remembers those that the method never handles.
 *
 * A branch of a method is an async function, whose promise only the method holds. If a cancellation rejects it before the method
 * awaits it, only Node's event `unhandledRejection` shows that. A listener would not do: it would turn off Node's default for the
 * application's own rejections, and the application's listeners would still get ours. So `process.emit` is wrapped.
 *
 * Invariant: every other event, and every other rejection, passes unchanged.
 */

import { AsyncLocalStorage } from 'node:async_hooks'
import process from 'node:process'
import { hasCode, warnOnce } from '@orbitkv/base'
import { reasonOf } from '../failure.ts'

/** By the errors that `ctx` has thrown, and by the promises that they have left unhandled. */
const owners = new WeakMap<object, Rejections>()
/** Before Node 24, a context would slow every promise of the process. */
const currentRun = Number.parseInt(process.versions.node, 10) >= 24 ? new AsyncLocalStorage<Rejections>() : undefined
let filter: unknown

export class Rejections {
  /** The reason of each rejected promise that has no handler yet. */
  readonly unhandled = new Map<object, unknown>()
  /** Whether `ctx` has thrown. */
  hasOwn = false
  /** Whether the method is over for good, so that no turn will report a further rejection. */
  isClosed = false

  /** Runs a method so that its branches are also recognized if they replace an error of `ctx` with their own. */
  follow(method: () => unknown): unknown {
    return currentRun === undefined ? method() : currentRun.run(this, method)
  }

  /** Call it with each error that `ctx` gives the method. */
  own<Reason>(error: Reason): Reason {
    if (process.emit !== filter) installFilter()
    this.hasOwn = true
    owners.set(Object(error), this)
    return error
  }

  /** Call it with the error that goes to the method's caller, who has to handle it. */
  disown(error: object): void {
    owners.delete(error)
  }
}

function installFilter(): void {
  const { emit } = process
  filter = function (this: unknown, ...args: [event: string, first: object, second: object]): boolean {
    return isOwned(...args) || Reflect.apply(emit, this, args)
  }
  Object.assign(process, { emit: filter })
}

function isOwned(event: string, first: object, promise: object): boolean {
  if (event === 'rejectionHandled') return owners.get(first)?.unhandled.delete(first) === true
  if (event !== 'unhandledRejection') return false
  const owner = owners.get(first) ?? currentRun?.getStore()
  if (!owner?.hasOwn) return false
  owner.unhandled.set(promise, first)
  owners.set(promise, owner)
  if (owner.isClosed && !hasCode(first, 'actors.run_cancelled'))
    warnOnce('actors.work_dropped', `a branch of a method failed, and nothing awaits it: ${reasonOf(first)}`)
  return true
}
