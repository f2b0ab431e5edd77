/**
 * Computes the index keys of an index of fields. It needs only what the index's directory record holds, so a store computes them
 * for every writer. The client uses it for a transaction's own writes, so nothing here may import Node modules.
 *
 * Invariant: the result depends on the record and the definition alone, in every release. Spec: docs/formats/keyspaces-v3.md
 */

import { argumentErrors } from '../argument-errors.ts'
import type { IndexKey } from './database-types.ts'
import type { Member } from './defaults.ts'
import { defaultFrom, defaultTextOf } from './indexed-defaults.ts'
import { entriesPerRecordMax, fieldsMax } from './limits.ts'
import { shown } from './schema.ts'

export interface Fields {
  /** The paths of the fields, with a dot before each nested member. */
  readonly fields: readonly string[]
  readonly multiEntry?: boolean | undefined
  readonly ignoreCase?: boolean | undefined
  /** For each step of each path, the default of a missing member in the form of `structured`, or null. */
  readonly defaults?: readonly (readonly (string | null)[])[] | undefined
}

export function checkFields(name: string, fields: readonly string[], valueCodec: string): void {
  const isPath = (path: unknown): boolean => typeof path === 'string' && !path.split('.').includes('')
  if (!Array.isArray(fields) || fields.length === 0 || fields.length > fieldsMax || !fields.every(isPath))
    throw argumentErrors.bad_argument({ name, expected: `a list of 1 to ${fieldsMax} fields`, found: shown(fields) })
  if (valueCodec !== 'structured' && valueCodec !== 'json')
    throw argumentErrors.bad_argument({ name, expected: 'fields of structured or json values', found: valueCodec })
}

export function defaultsOf(fields: readonly string[], members: readonly Member[]): NonNullable<Fields['defaults']> {
  return fields.map((path) => {
    let level = members
    return path.split('.').map((step) => {
      const named = level.filter(({ name }) => name === step)
      level = named.flatMap(({ inner }) => inner ?? [])
      return defaultTextOf(named.find(({ make }) => make))
    })
  })
}

/** Returns an index function. With `multiEntry`, it lists every combination of the items of the fields. */
export function functionOf({
  fields,
  multiEntry,
  ignoreCase,
  defaults,
}: Fields): (value: unknown) => IndexKey | undefined {
  const paths = fields.map((path, at) =>
    path.split('.').map((step, depth) => [step, defaultFrom(defaults?.[at]?.[depth])] as const),
  )
  return (value) => {
    const elements: unknown[] = []
    for (const path of paths) {
      let found = value
      for (const [step, fallback] of path) {
        if (typeof found !== 'object' || found === null) return undefined
        const own = Object.hasOwn(found, step) ? found[step as keyof object] : undefined
        found = own === undefined ? fallback : own
      }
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
    const items = Array.isArray(element) || element instanceof Set ? [...new Set(element)] : [element]
    if (keys.length * items.length > entriesPerRecordMax)
      throw new RangeError(`it has more than ${entriesPerRecordMax} index keys`)
    keys = keys.flatMap((key) => items.map((item) => [...key, item]))
  }
  return keys
}

export function inLowerCase(by: IndexKey): IndexKey {
  return typeof by === 'string' ? by.toLowerCase() : Array.isArray(by) ? by.map(inLowerCase) : by
}
