/** The defaults that an index sees. Nothing here may import Node modules. */

import { isDate } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes/portable'
import { structured } from '@orbitkv/codecs'
import type { Member } from './defaults.ts'

const codec = /* @__PURE__ */ structured<unknown>()
/** A time from 2020 to 2099 may be computed from the clock. The years are fixed, so that no index changes as time passes. */
const [firstMs, endMs] = [1_577_836_800_000, 4_102_444_800_000]
/** It is a common default for "never", and would be a time in seconds. */
const int32Max = 2 ** 31 - 1
const texts = new WeakMap<Member, string | null>()

/**
 * A default in the form of `structured`, or null if it has no one value. An entry must not depend on when it is
 * computed, and a schema does not say whether its default is a function. So a random value or a time counts as none.
 */
export function constantTextOf(make: () => unknown): string | null {
  try {
    const value = make()
    if (value === undefined) return null
    const text = codec.encode(value) as string
    return text === codec.encode(make()) && !hasTime(value) ? text : null
  } catch {
    // An instance of a class has no such form.
    return null
  }
}

/** Whether a value has such a time: a Date, a number of seconds or milliseconds, or a text of any of those. */
function hasTime(value: unknown): boolean {
  if (typeof value === 'object' && value !== null && !isDate(value))
    return (Symbol.iterator in value ? [...Object(value)] : Object.values(value)).some(hasTime)
  const times = [Number(value), Number(value) * 1000, Date.parse(String(value))]
  return value !== int32Max && times.some((time) => time >= firstMs && time < endMs)
}

export function defaultTextOf(member: Member): string | null {
  if (!texts.has(member)) texts.set(member, constantTextOf(member.make!))
  return texts.get(member)!
}

export function defaultFrom(text: string | null | undefined): unknown {
  if (!text) return undefined
  const bytes = encodeText(text)
  return codec.decode(bytes, 0, bytes.length)
}

/** A text that changes with the defaults of a schema, and is empty if it has none. */
export function describeDefaults(members: readonly Member[], seen: Set<unknown> = new Set()): string {
  if (seen.has(members)) return ''
  seen.add(members)
  return members
    .map((member) => {
      const text = member.inner ? describeDefaults(member.inner, seen) : defaultTextOf(member)
      return text ? `${member.name}(${text})` : ''
    })
    .join('')
}
