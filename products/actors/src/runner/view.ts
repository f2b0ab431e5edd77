/** The part of a query that runs users' code: migrations and the view. */

import { isPromise } from '@orbitkv/base'
import { storedAsJson } from '../api/codec.ts'
import { actorErrors } from '../api/errors.ts'
import { decodeValue, encodeValue } from '../api/json.ts'
import { actorLimits } from '../api/limits.ts'
import type { KeySource, ViewStart } from '../code.ts'
import { failureOf } from '../failure.ts'
import { Keys } from './keys.ts'
import type { LoadedType } from './loaded-type.ts'

/** Returns each row's value as JSON text. It stops early, with fewer values than rows, once they fill a page. */
export function runView(type: LoadedType, start: ViewStart, source: KeySource): string[] {
  const view = start.view === undefined ? undefined : type.view(start.view)
  const args = decodeValue(start.args) as unknown[]
  const textOf = (row: ViewStart['rows'][number]): string => {
    const { id } = row
    const state = type.read(id, row)
    if (view === undefined) return storedAsJson(type.encode(state, 'the migrated state'))
    const value = view({ id, state, keys: new Keys(source, id) }, ...args)
    if (!isPromise(value)) return encodeValue(value, 'the result')
    value.catch(() => {})
    throw actorErrors.bad_definition({ type: type.name, problem: `view ${start.view} must be synchronous` })
  }

  const texts: string[] = []
  let bytes = 0
  for (const row of start.rows) {
    try {
      const text = textOf(row)
      texts.push(text)
      bytes += text.length
    } catch (error) {
      throw failureOf(error, { type: type.name, id: row.id }, start.view ?? 'the migration')
    }
    if (bytes >= actorLimits.pageBytesMax) break
  }
  return texts
}
