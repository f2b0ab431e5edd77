/** The catalog: the stored definitions of a store's tables. A definition may be extended, but not otherwise changed. */

import { type Change, copyValue, keyspaceTable, putChange } from '@orbitkv/engine'
import type { Owner } from '@orbitkv/store'
import type { TableDefinition } from './definition.ts'
import { recordsErrors } from './errors.ts'
import { EnumField } from './fields.ts'

export const catalogKeyspace = keyspaceTable.records.catalog
export const recordKeyspace = keyspaceTable.records.records
const formatVersion = 1

interface Entry {
  readonly version: number
  readonly id: number
  readonly key: readonly string[]
  readonly fields: readonly { readonly name: string; readonly type: string; readonly values?: readonly string[] }[]
}

/** The key prefix of each table, and the changes that bring the catalog up to date. */
export function planCatalog(
  owner: Owner,
  definitions: readonly TableDefinition[],
): { prefixes: Uint8Array[]; changes: Change[]; addsTable: boolean } {
  const changes: Change[] = []
  const firstId = owner.count(catalogKeyspace) + 1
  let nextId = firstId
  const prefixes = definitions.map((definition) => {
    const name = Buffer.from(definition.name)
    const record = owner.get(catalogKeyspace, name, 0, name.length)
    const storedText = record && Buffer.from(copyValue(record)).toString()
    const stored: Entry | undefined = storedText === undefined ? undefined : JSON.parse(storedText)
    const entry = entryOf(definition, stored?.id ?? nextId++)
    if (stored !== undefined) assertExtends(definition.name, entry, stored)
    const text = JSON.stringify(entry)
    if (text !== storedText) changes.push(putChange(catalogKeyspace, name, Buffer.from(text)))
    const prefix = new Uint8Array(4)
    new DataView(prefix.buffer).setUint32(0, entry.id)
    return prefix
  })
  return { prefixes, changes, addsTable: nextId > firstId }
}

function entryOf({ key, fields }: TableDefinition, id: number): Entry {
  const described = Object.entries(fields).map(([name, field]) => ({
    name,
    type: field.type,
    ...(field instanceof EnumField && { values: field.values }),
  }))
  return { version: formatVersion, id, key, fields: described }
}

function assertExtends(table: string, entry: Entry, stored: Entry): void {
  if (stored.version > formatVersion) throw recordsErrors.newer_format({ table, version: stored.version })
  const refuse = (problem: string): never => {
    throw recordsErrors.incompatible({ table, problem })
  }
  if (entry.key.join() !== stored.key.join()) refuse(`its key is ${stored.key.join(', ')}`)
  for (const [index, { name, type, values = [] }] of stored.fields.entries()) {
    const field = entry.fields[index]
    if (field?.name !== name || field.type !== type) refuse(`field ${index + 1} is ${name}, of type ${type}`)
    if (values.some((value, i) => field?.values?.[i] !== value)) refuse(`${name} has the values ${values.join(', ')}`)
  }
}
