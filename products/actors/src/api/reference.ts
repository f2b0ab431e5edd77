/** Typed references to actors, and the checks of arguments that embedded and remote callers share. */

import { isDate } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes/portable'
import { argumentErrors } from './argument-errors.ts'
import type { ActorType, Credentials } from './types.ts'
import { nameBytesMax, typeNamePattern } from './value-limits.ts'

const credentialsCharsMax = 4096
/** NUL separates the parts of a stored key, and a lone surrogate cannot be encoded as UTF-8. */
const forbidden = /[\0\p{Surrogate}]/u

/** Creates a reference to an actor: an object with one function for each of the type's methods. */
export function referenceTo<Reference>(
  type: ActorType,
  invoke: (method: string, args: unknown[]) => unknown,
): Reference {
  if (typeof type?.methods !== 'object') {
    throw argumentErrors.bad_argument({ name: 'type', expected: 'the result of defineActor' })
  }
  const reference: Record<string, unknown> = {}
  for (const method in type.methods) reference[method] = (...args: unknown[]) => invoke(method, args)
  return reference as Reference
}

/** Like `referenceTo`, but also accepts a type that is known only by name at run time. */
export function proxyTo<Reference>(
  type: ActorType | string,
  invoke: (method: string, args: unknown[]) => unknown,
): Reference {
  if (typeof type !== 'string') return referenceTo(type, invoke)
  return new Proxy(
    {},
    {
      // `await`, `JSON.stringify` and template literals look up `then`, `toJSON` and the members of `Object.prototype`
      // on any object, so those names must not become actor calls.
      get: (target, name) =>
        typeof name === 'string' && !(name in target) && /^(?!then$|toJSON$)[A-Za-z]/.test(name)
          ? (...args: unknown[]) => invoke(name, args)
          : Reflect.get(target, name),
    },
  ) as Reference
}

/** Returns a promise only if the credentials come from an asynchronous function. */
export function obtainCredentials(given: Credentials | undefined): string | undefined | Promise<string | undefined> {
  const found = typeof given === 'function' ? given() : given
  if (typeof Object(found).then !== 'function') return checkCredentials(found)
  const obtained = Promise.resolve(found).then(checkCredentials)
  // The call may end before it awaits them.
  obtained.catch(() => {})
  return obtained
}

export function credentialsOf(given: Credentials | undefined): string | undefined {
  return checkCredentials(typeof given === 'function' ? given() : given)
}

function checkCredentials(text: unknown): string | undefined {
  if (text === undefined) return undefined
  if (typeof text === 'string' && text.length <= credentialsCharsMax && !forbidden.test(text)) return text
  const expected = `text of up to ${credentialsCharsMax} characters, or a function that returns it`
  throw argumentErrors.bad_argument({ name: 'credentials', expected })
}

export function typeNameOf(type: ActorType | string): string {
  const name: unknown = typeof type === 'string' ? type : type?.name
  if (typeof name === 'string' && typeNamePattern.test(name)) return name
  throw argumentErrors.unknown_type({ type: String(name).slice(0, nameBytesMax) })
}

/** Validates an actor id, a key, or the name of a reminder or event. */
export function checkId(id: unknown, name = 'an actor id'): string {
  const isText = typeof id === 'string' && id !== '' && !forbidden.test(id)
  if (isText && (id.length * 3 <= nameBytesMax || encodeText(id).length <= nameBytesMax)) return id
  throw argumentErrors.bad_argument({ name, expected: `well-formed text of 1 to ${nameBytesMax} bytes without NUL` })
}

/** Leaving `ids` out selects every actor, so a list that has gone missing must not pass for that. */
export function idsIn<Ids>(options: { readonly ids?: Ids }): Ids | undefined {
  if ('ids' in options && !options.ids) throw argumentErrors.bad_argument({ name: 'ids', expected: 'an array' })
  return options.ids
}

export function checkPrefix(prefix: unknown): string {
  return prefix === undefined || prefix === '' ? '' : checkId(prefix, 'prefix')
}

export function checkInteger(value: unknown, name: string, min: number, max: number): number {
  if (typeof value === 'number' && Number.isInteger(value) && value >= min && value <= max) return value
  throw argumentErrors.bad_argument({ name, expected: `an integer from ${min} to ${max}` })
}

export function timeOf(at: Date | undefined): number | undefined {
  if (at === undefined || (isDate(at) && at.getTime() >= 0)) return at?.getTime()
  throw argumentErrors.bad_argument({ name: 'at', expected: 'a valid Date' })
}

export function checkPosition(from: string | undefined): string | undefined {
  if (from === undefined || (typeof from === 'string' && /^(start|\d{1,15})$/.test(from))) return from
  throw argumentErrors.bad_argument({ name: 'from', expected: 'the id of an event, or start' })
}

export function checkOutputFrom(from: string | undefined): string {
  if (from === undefined || from === 'now' || from === 'start') return from ?? 'now'
  throw argumentErrors.bad_argument({ name: 'outputFrom', expected: 'now or start' })
}
