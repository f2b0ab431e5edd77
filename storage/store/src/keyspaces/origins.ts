/** Finds the earlier item that each item of a changed list stems from, in linear time. Nothing here may import Node modules. */

import { structured } from '@orbitkv/codecs'
import { isSame, type Parts, partsOf } from './parts.ts'

const codec = /* @__PURE__ */ structured<unknown>()

/**
 * Returns the position in `before` for each position in `after`. An item stems from an equal one, wherever that was. Any other
 * stems from the remaining item with which it shares the most fields, or else from the one in its place.
 */
export function originsOf(before: Parts, after: Parts): (number | undefined)[] {
  const free = new Map(before as Map<number, unknown>)
  const places = new Map<unknown, number[]>()
  const note = (part: unknown, at: number): void => {
    const text = textOf(part)
    places.get(text)?.push(at) ?? places.set(text, [at])
  }
  const items = [...after.values()]
  const unmoved = items.map((item, at) => (isSame(item, before.get(at)) && free.delete(at) ? at : undefined))
  if (!unmoved.includes(undefined)) return unmoved
  free.forEach(note)
  const equal = items.map((item, at) => {
    const from = unmoved[at] ?? places.get(textOf(item))?.pop()
    free.delete(from!)
    return from
  })
  for (const [at, item] of free) for (const field of partsOf(item)) note(field, at)
  let place = -1
  return items.map((item, at) => {
    let [best, most] = [equal[at], -1]
    const fields = best === undefined ? [...partsOf(item)] : []
    for (const from of best === undefined
      ? [place + 1, ...fields.map((field) => places.get(textOf(field))?.[0])]
      : []) {
      const old = partsOf(free.get(from!))
      const shared = fields.filter(([name, part]) => isSame(part, old.get(name))).length
      if (free.has(from!) && shared > most) [best, most] = [from, shared]
    }
    place = best ?? place
    return best
  })
}

/** All values that `structured` cannot encode have the same text, so a caller still compares an item with its origin. */
function textOf(value: unknown): unknown {
  try {
    return codec.encode(value)
  } catch {
    return undefined
  }
}
