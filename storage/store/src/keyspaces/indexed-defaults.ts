/** The defaults that an index sees. Nothing here may import Node modules. */

import { encodeText } from '@orbitkv/bytes/portable'
import { structured } from '@orbitkv/codecs'
import type { Member } from './defaults.ts'

const codec = /* @__PURE__ */ structured<unknown>()
/** A time of this century in seconds or milliseconds, or a date in the form of ISO 8601. */
const timePattern = /\b[1-4]\d{9}(\d{3})?\b|\b2\d{3}-\d\d-\d\d/
const texts = new WeakMap<Member, string | null>()

/**
 * A member's default in the form of `structured`, or null if it has no one value. An entry must not depend on when it is
 * computed, and a schema does not say whether its default is a function. So a random value or a time counts as none.
 */
export function defaultTextOf(member: Member | undefined): string | null {
  if (member?.make === undefined) return null
  if (!texts.has(member)) {
    texts.set(member, null)
    try {
      const text = codec.encode(member.make()) as string
      if (text === codec.encode(member.make()) && !timePattern.test(text)) texts.set(member, text)
    } catch {
      // An instance of a class has no such form.
    }
  }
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
