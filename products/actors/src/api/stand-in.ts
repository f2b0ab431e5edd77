/**
 * A stand-in takes the place of an object in a step's result that cannot be stored, such as an instance of a library's class. It has the
 * properties that can be stored. Any other property or method throws when it is used, and a stand-in cannot enter a state or a reply.
 */

import { actorErrors } from './errors.ts'

/** By stand-in: the name of the class, and then those of the members that are lost. */
const names = new WeakMap<object, readonly string[]>()

export const isStandIn = (value: unknown): value is object => names.has(value as object)
export const namesOf = (value: object): readonly string[] => names.get(value)!

export function standInFor(original: unknown, isStorable: (member: unknown) => boolean): object {
  const object: object = Object(original)
  const kept = Object.entries(Object.getOwnPropertyDescriptors(object)).flatMap(([name, property]) =>
    property.enumerable && 'value' in property && isStorable(property.value) ? [[name, property.value]] : [],
  )
  const lost = new Set<string>()
  for (let owner = object; owner !== null && owner !== Object.prototype; owner = Object.getPrototypeOf(owner)) {
    for (const name of Object.getOwnPropertyNames(owner)) lost.add(name)
  }
  for (const name of ['constructor', 'then', ...kept.map(([name]) => name)]) lost.delete(name)
  return standIn(Object.fromEntries(kept), [String(object.constructor?.name), ...lost])
}

export function standIn(members: object, [name, ...lost]: readonly string[]): object {
  const prototype = { constructor: { name } }
  Object.defineProperty(prototype, 'constructor', { enumerable: false })
  for (const member of lost) {
    const get = (): never => {
      const found = 'used by the method; return what the method needs from the step, as plain data'
      throw actorErrors.not_json({ what: 'the result of a step', path: `${member} of ${name}`, found })
    }
    Object.defineProperty(prototype, member, { get })
  }
  const value: object = Object.create(prototype, Object.getOwnPropertyDescriptors(members))
  names.set(value, [name, ...lost])
  return value
}
