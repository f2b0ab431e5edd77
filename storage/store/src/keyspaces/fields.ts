/**
 * Computes the index keys of an index of fields. It needs only what the index's directory record holds, so a store computes them
 * for every writer. The client uses it for a transaction's own writes, so nothing here may import Node modules.
 *
 * Invariant: the result depends on the record and the definition alone, in every release. Spec: docs/formats/keyspaces-v3.md
 */

import { encodeText } from '@orbitkv/bytes/portable'
import { structured } from '@orbitkv/codecs'
import { argumentErrors } from '../argument-errors.ts'
import { isConstant } from './constants.ts'
import type { IndexKey } from './database-types.ts'
import { fill, type Member, made, membersOf } from './defaults.ts'
import type { Schema } from './forms.ts'
import { entriesPerRecordMax, fieldsMax } from './limits.ts'
import { shown } from './schema.ts'

const codec = /* @__PURE__ */ structured<unknown>()

export interface Fields {
  /** The paths of the fields, with a dot before each nested member. */
  readonly fields: readonly string[]
  readonly multiEntry?: boolean | undefined
  readonly ignoreCase?: boolean | undefined
  readonly skipNull?: boolean | undefined
  /** For each step of each path, the field's value if that member is missing, in the form of `structured`, or null. */
  readonly defaults?: readonly (readonly (string | null)[])[] | undefined
}

export function checkFields(name: string, fields: readonly string[], valueCodec: string): void {
  const isPath = (path: unknown): boolean => typeof path === 'string' && !path.split('.').includes('')
  if (!Array.isArray(fields) || fields.length === 0 || fields.length > fieldsMax || !fields.every(isPath))
    throw argumentErrors.bad_argument({ name, expected: `a list of 1 to ${fieldsMax} fields`, found: shown(fields) })
  if (valueCodec !== 'structured' && valueCodec !== 'json')
    throw argumentErrors.bad_argument({ name, expected: 'fields of structured or json values', found: valueCodec })
}

export function defaultsOf(
  { fields, multiEntry }: Fields,
  schema: Schema | undefined,
): NonNullable<Fields['defaults']> {
  return fields.map((path) => {
    let next = schema ? membersOf(schema) : []
    return path.split('.').map((step, depth, steps) => {
      const found = membersAt(next, step)
      next = found.flatMap(({ inside }) => (inside ? membersOf(inside.schema) : []))
      return constantTextOf(() =>
        valueAt(
          fill({}, found, (field, isConditional) => (isConditional ? undefined : made(field))),
          { steps, fallbacks: [], multiEntry },
          depth,
        ),
      )
    })
  })
}

/** The members that a step of a path reaches in every record. */
function membersAt(members: readonly Member[], name: string): Member[] {
  return members.flatMap((member) => {
    const { field, inside = field, each } = member
    if (!each) return inside?.name === name ? member : []
    if (each.type !== 'Object' && !/^\d+$/.test(name)) return membersAt(membersOf(each.rest!), name)
    return each.fields.has(name) ? [] : { inside: { name, schema: each.rest! } }
  })
}

/** A default in the form of `structured`, or null if it is missing, generated or an instance of a class. */
export function constantTextOf(make: () => unknown): string | null {
  try {
    return isConstant(make) ? (codec.encode(make()) as string) : null
  } catch {
    return null
  }
}

function defaultFrom(text: string | null): unknown {
  if (!text) return undefined
  const bytes = encodeText(text)
  return codec.decode(bytes, 0, bytes.length)
}

interface Path {
  readonly steps: readonly string[]
  readonly fallbacks: readonly unknown[]
  readonly multiEntry: boolean | undefined
}

/** Follows a path from one of its steps. Through an array or a Set, it returns a list of what it finds in the items. */
function valueAt(value: unknown, path: Path, depth: number): unknown {
  const step = path.steps[depth]
  if (step === undefined) return value
  if (typeof value !== 'object' || value === null) return undefined
  if (isList(value) && !/^(\d+|length)$/.test(step)) {
    if (!path.multiEntry) throw new TypeError('a path through an array needs multiEntry')
    return [...value].flatMap((item) => {
      const found = valueAt(item, path, depth)
      return found === undefined ? [] : isList(found) ? [...found] : [found]
    })
  }
  const own = Object.hasOwn(value, step) ? value[step as keyof object] : undefined
  return own === undefined ? path.fallbacks[depth] : valueAt(own, path, depth + 1)
}

function isList(value: unknown): value is unknown[] | Set<unknown> {
  return Array.isArray(value) || value instanceof Set
}

/** Returns an index function. With `multiEntry`, it lists every combination of the items of the fields. */
export function functionOf({
  fields,
  multiEntry,
  ignoreCase,
  defaults,
}: Fields): (value: unknown) => IndexKey | undefined {
  const paths = fields.map((path, at) => ({
    steps: path.split('.'),
    fallbacks: defaults?.[at]?.map(defaultFrom) ?? [],
    multiEntry,
  }))
  return (value) => {
    const elements: unknown[] = []
    for (const path of paths) {
      const found = valueAt(value, path, 0)
      if (found === undefined) return undefined
      elements.push(found)
    }
    const keys = multiEntry ? combinationsOf(elements) : elements
    return (ignoreCase ? inLowerCase(keys as IndexKey) : keys) as IndexKey
  }
}

function combinationsOf(elements: readonly unknown[]): unknown[][] {
  let keys: unknown[][] = [[]]
  for (const element of elements) {
    const items = isList(element) ? [...new Set(element)] : [element]
    if (keys.length * items.length > entriesPerRecordMax)
      throw new RangeError(`it has more than ${entriesPerRecordMax} index keys`)
    keys = keys.flatMap((key) => items.map((item) => [...key, item]))
  }
  return keys
}

export function inLowerCase(by: IndexKey): IndexKey {
  // The lower case of Σ depends on its place in a word, so a word would not start with its own beginning.
  return typeof by === 'string' ? by.toLowerCase().replaceAll('ς', 'σ') : Array.isArray(by) ? by.map(inLowerCase) : by
}
