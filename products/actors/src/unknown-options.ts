/** Refuses the options that a call of the gateway does not know, and an undefined one that would narrow it. */

import { checkOptionNames } from '@orbitkv/store/typed-codec'
import { actorOptionNames } from './api/option-names.ts'

/** The HTTP routes pass these through the same methods. Applications do not, so no error lists them. */
const routeNames = new Set([
  'user',
  'connection',
  'visitor',
  'isAutomaticKey',
  'isSecretKey',
  'after',
  'requestJob',
  'requestDeadline',
  'isVisitor',
  'onPosition',
])

/** Returns `options`. */
export function checked<Options>(options: Options, call: keyof typeof actorOptionNames): Options {
  const known = actorOptionNames[call]
  for (const name in options) {
    if (call === 'a call of an actor' && (known.includes(name) || routeNames.has(name))) continue
    checkOptionNames({ [name]: options[name] }, known, call)
  }
  return options
}
