/**
 * Keeps the identity of the objects in a run's state, since its method may hold them in variables. A new state is written into the
 * objects of the old one. For the run's own changes, a recorded lineage says exactly which. For those of other calls, matching.ts
 * does, and an object that it cannot find is detached: a change to it fails instead of being lost.
 *
 * The method may also put a constant of its module into the state, which other actors must not see changed. So an object that an
 * earlier turn has used is copied, and any other object of the method's gets its contents back when the turn ends.
 */

import { isDeepStrictEqual } from 'node:util'
import { decodeStored, encodeResult } from '../api/codec.ts'
import type { Lineage } from '../journal-types.ts'
import { type Hint, matchParts } from './matching.ts'
import { type Contents, contentsOf, hasContents, isPart, isPlain, isSameKind, partsOf, setContents } from './parts.ts'

/** The parts of a state at one moment. */
export interface Snapshot {
  readonly parts: readonly object[]
  readonly contents: readonly Contents[]
}

const everAdopted = new WeakSet<object>()

export class HeldState {
  readonly #owner: { state: unknown }
  /** The parts that were decoded or adopted in this turn. */
  readonly #writable = new WeakSet<object>()
  readonly #adopted = new Map<object, Contents>()
  /** The detached parts that cannot be frozen. */
  readonly #watched = new Map<object, Contents>()

  /** `isDecoded` says that the method has not touched the state yet. */
  constructor(owner: { state: unknown }, isDecoded: boolean) {
    this.#owner = owner
    if (isDecoded) for (const part of partsOf(owner.state)) this.#writable.add(part)
  }

  /** Takes in the objects that the run has added to the state, whose encoding is `text`. */
  adopt(text: string): void {
    const parts = partsOf(this.#owner.state)
    if (!this.claim(parts)) this.replay(text, unmoved(parts.length))
  }

  /** Changes the state as the run itself once did. */
  replay(text: string, { count, spans, removed = [] }: Lineage): void {
    const before = partsOf(this.#owner.state)
    // Changed code may have built another state.
    if (before.length !== count) {
      this.follow(text)
      return
    }
    this.claim(before)
    for (const [index, last] of removed) {
      const part = decodeStored(last)
      this.#write(partsOf(part), matchParts(before[index], part).origins)
    }
    const fresh = decodeStored(text)
    const after = partsOf(fresh)
    const origins = new Map<object, object>()
    for (const [from, to, length] of spans) {
      // A span beyond the old parts stands for a new object that is in several places.
      for (let at = 0; at < length; at++) origins.set(after[to + at], before[from + at] ?? after[from + at - count])
    }
    for (const part of after) if (!origins.has(part)) this.#writable.add(part)
    this.#owner.state = this.#write(after, origins) ?? fresh
  }

  /** Changes the state to one that other calls have left. */
  follow(text: string, hint?: Hint): void {
    const before = partsOf(this.#owner.state)
    this.claim(before)
    const fresh = decodeStored(text)
    const { origins, doubts } = matchParts(this.#owner.state, fresh, hint)
    this.#owner.state = this.#write(partsOf(fresh), origins) ?? fresh
    const kept = new Set(origins.values())
    for (const part of before) if (!kept.has(part) && this.#writable.delete(part)) this.#detach(part, doubts.get(part))
  }

  /** Writes the parts of a copy into their originals, and returns what stands for the copy. */
  substitute(copy: object, originals: readonly (object | undefined)[]): object {
    const parts = partsOf(copy)
    const origins = new Map(parts.map((part, index) => [part, originals[index] ?? part]))
    this.claim([...origins.values()])
    return this.#write(parts, origins) ?? copy
  }

  assertNothingLost(): void {
    for (const [part, contents] of this.#watched) if (!hasContents(part, contents)) refuse()
  }

  release(): void {
    for (const [part, contents] of this.#adopted) {
      const isIntact = this.#writable.has(part) && hasContents(part, contents)
      if (!isIntact && Object.isExtensible(part)) setContents(part, contents)
    }
    this.#adopted.clear()
  }

  /** Returns whether all of the parts may be changed. */
  claim(parts: readonly object[]): boolean {
    const added = parts.filter((part) => !this.#writable.has(part))
    for (const part of added) {
      if (everAdopted.has(part) || !Object.isExtensible(part)) continue
      everAdopted.add(part)
      this.#writable.add(part)
      this.#adopted.set(part, contentsOf(part))
    }
    return added.every((part) => this.#writable.has(part))
  }

  /** Gives each origin the contents of its new part, and returns what stands for the first part. */
  #write(parts: readonly object[], origins: Map<object, object>): object | undefined {
    for (const [part, origin] of origins) {
      if (!this.#writable.has(origin) || !Object.isExtensible(origin) || !isSameKind(origin, part)) origins.delete(part)
    }
    for (const part of parts) {
      const { keys = [], values } = contentsOf(part)
      const contents = { keys, values: values.map((value) => (isPart(value) && origins.get(value)) || value) }
      const target = origins.get(part) ?? part
      if (target === part) this.#writable.add(part)
      if (!hasContents(target, contents)) setContents(target, contents)
    }
    return origins.get(parts[0])
  }

  /** If `successor` may be the same element, the properties in which they differ cannot be read either. */
  #detach(part: object, successor: object | undefined): void {
    let isReadable = true
    if (isPlain(part) && !Array.isArray(part)) {
      for (const key of Object.keys({ ...part, ...successor })) {
        const value: unknown = Reflect.get(part, key)
        const isKnown = successor === undefined || isDeepStrictEqual(value, Reflect.get(successor, key))
        isReadable &&= isKnown
        const get = isKnown ? () => value : refuse
        Reflect.defineProperty(part, key, { get, set: refuse, enumerable: true, configurable: true })
      }
    }
    if (!isReadable || (isPlain(part) && !this.#adopted.has(part))) Object.freeze(part)
    else this.#watched.set(part, contentsOf(part))
  }
}

export function snapshotOf(state: unknown): Snapshot {
  const parts = partsOf(state)
  return { parts, contents: parts.map(contentsOf) }
}

/** The lineage of a change by the method's own code, which a replay repeats. */
export function unmoved(count: number): Lineage {
  return { count, spans: [[0, 0, count]] }
}

/** The lineage of the changes that steps have made since the snapshot. */
export function lineageOf({ parts, contents }: Snapshot, after: readonly object[]): Lineage {
  const count = parts.length
  const numbers = new Map(parts.map((part, index) => [part, index]))
  const spans: [number, number, number][] = []
  for (const [to, part] of after.entries()) {
    const from = numbers.get(part)
    const last = spans.at(-1)
    if (from === undefined) numbers.set(part, count + to)
    else if (last !== undefined && last[0] + last[2] === from && last[1] + last[2] === to) last[2]++
    else spans.push([from, to, 1])
  }
  const kept = new Set(after)
  const removed = parts.flatMap((part, index) =>
    kept.has(part) || hasContents(part, contents[index]) ? [] : [[index, encodeResult(part, 'the state')] as const],
  )
  return { count, spans, ...(removed.length > 0 && { removed }) }
}

function refuse(): never {
  throw new TypeError(
    'the run holds an object of the state that another call has removed, or has changed in an array without ids; ' +
      'look it up in ctx.state again, or give the elements an id',
  )
}
