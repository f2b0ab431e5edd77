/**
 * Keeps the rejections that `ctx` causes from ending the process, and remembers those that the method never handles.
 *
 * A branch of a method is an async function, whose promise only the method holds. If a cancellation rejects it before the method
 * awaits it, only Node's event `unhandledRejection` shows that. A listener would not do: it would turn off Node's default for the
 * application's own rejections, and the application's listeners would still get ours. So `process.emit` is wrapped.
 *
 * Invariants:
 * 1. A rejection is claimed only if its reason came from `ctx`, or if a run whose `ctx` has thrown causes it in a stretch beside
 *    other branches.
 * 2. Any other rejection in the context of such a run may be a branch's, or that of a timer which the method has started. It is
 *    postponed until the turn ends, and then reaches the application unless it has been handled. Every other event passes unchanged.
 * 3. `process.emit` is restored once the actors that have needed the filter are closed.
 */

import { AsyncLocalStorage } from 'node:async_hooks'
import process from 'node:process'
import { hasCode, warnOnce } from '@orbitkv/base'
import { afterMicrotasks, inMicrotask } from '@orbitkv/runtime'
import type { ActorCode } from '../code.ts'
import { reasonOf } from '../failure.ts'

/** By the errors that `ctx` has thrown, and by the promises that may reject because of them. */
const owners = new WeakMap<object, Rejections>()
/** The postponed promises that still have no handler. */
const postponed = new WeakSet<object>()
const postponedPerTurnMax = 1000
/** Node reports a promise only once, so a substitute raises its rejection again. This maps it to the postponed promise. */
const substitutes = new WeakMap<object, object>()
/** Before Node 24, a context would slow every promise of the process. */
const currentRun = Number.parseInt(process.versions.node, 10) >= 24 ? new AsyncLocalStorage<Rejections>() : undefined
/** How `process.emit` was defined before each filter. There are several if a library has wrapped or replaced one. */
const replaced = new WeakMap<object, PropertyDescriptor | undefined>()
const filtered = new Set<ActorCode>()
const closed = new WeakSet<ActorCode>()

export class Rejections {
  /** The reason of each rejected promise that has no handler yet. */
  readonly unhandled = new Map<object, unknown>()
  /** Whether `ctx` has thrown. */
  hasOwn = false
  /** Whether the method is over for good, so that no turn will report a further rejection. */
  isClosed = false
  readonly #code: ActorCode
  readonly #raisers: (() => void)[] = []
  #isTurnOver = false
  #isFollowing = false
  #hasOtherBranches = false
  #isWatching = false

  constructor(code: ActorCode) {
    this.#code = code
  }

  /** Runs a method so that its branches are also recognized if they replace an error of `ctx` with their own. */
  follow(method: () => unknown): unknown {
    this.#isFollowing = currentRun !== undefined
    return currentRun === undefined ? method() : currentRun.run(this, method)
  }

  /** Call it before the method goes on. Unless it awaits something else too, or has ended, a rejection reaches the method itself. */
  onStretch(hasOtherBranches: boolean): void {
    this.#hasOtherBranches = hasOtherBranches
    this.#watchStretch()
  }

  /** Call it with each error that `ctx` gives the method. */
  own<Reason>(error: Reason): Reason {
    if (closed.has(this.#code)) return error
    filtered.add(this.#code)
    if (!replaced.has(process.emit)) installFilter()
    this.hasOwn = true
    owners.set(Object(error), this)
    this.#watchStretch()
    return error
  }

  /** Call it with the error that goes to the method's caller, who has to handle it. */
  disown(error: object): void {
    owners.delete(error)
  }

  /** Gives the method until the end of its turn to handle a rejection. Returns false if it must be reported now. */
  postpone(promise: object, reason: unknown): boolean {
    if (!this.hasOwn || this.#isTurnOver || this.#raisers.length >= postponedPerTurnMax) return false
    postponed.add(promise)
    const raise = (): void => {
      if (postponed.has(promise)) substitutes.set(Promise.reject(reason), promise)
    }
    this.#raisers.push(AsyncLocalStorage.bind(raise))
    return true
  }

  /** Node reports late handlers before new rejections, so the filter knows in time which substitutes to drop. */
  onTurnEnd(): void {
    this.#isTurnOver = true
    for (const raise of this.#raisers.splice(0)) raise()
  }

  /** Notes the promises that the run settles until none can go on. V8 awaits more slowly once it has had a hook, so this is rare. */
  #watchStretch(): void {
    if (!this.hasOwn || !this.#isFollowing || !this.#hasOtherBranches || this.#isWatching) return
    this.#isWatching = true
    const stop = process.getBuiltinModule('node:v8').promiseHooks.onSettled((promise) => {
      if (currentRun?.getStore() === this) owners.set(promise, this)
    })
    const end = (): void => {
      this.#isWatching = false
      stop()
    }
    inMicrotask(() => afterMicrotasks(end))
  }
}

/** Call it when actors begin to run this code, and call the result once they have closed. */
export function openRejections(code: ActorCode): () => void {
  closed.delete(code)
  return () => {
    closed.add(code)
    filtered.delete(code)
    // A filter that a library has wrapped since cannot be removed, but claims nothing.
    while (filtered.size === 0 && replaced.has(process.emit)) {
      const original = replaced.get(process.emit)
      if (original === undefined) Reflect.deleteProperty(process, 'emit')
      else Object.defineProperty(process, 'emit', original)
    }
  }
}

function installFilter(): void {
  const { emit } = process
  function filter(this: unknown, ...args: [event: string, first: object, second: object]): boolean {
    return (filtered.size > 0 && isOwned(...args)) || Reflect.apply(emit, this, args)
  }
  replaced.set(filter, Object.getOwnPropertyDescriptor(process, 'emit'))
  Object.defineProperty(process, 'emit', { value: filter, writable: true, enumerable: true, configurable: true })
}

function isOwned(event: string, first: object, promise: object): boolean {
  if (event === 'rejectionHandled')
    return postponed.delete(first) || owners.get(first)?.unhandled.delete(first) === true
  if (event !== 'unhandledRejection') return false
  const original = substitutes.get(promise)
  if (original !== undefined) return !postponed.has(original)
  const owner = owners.get(first) ?? owners.get(promise)
  if (owner === undefined) return currentRun?.getStore()?.postpone(promise, first) ?? false
  owner.unhandled.set(promise, first)
  owners.set(promise, owner)
  if (owner.isClosed && !hasCode(first, 'actors.run_cancelled'))
    warnOnce('actors.work_dropped', `a branch of a method failed, and nothing awaits it: ${reasonOf(first)}`)
  return true
}
