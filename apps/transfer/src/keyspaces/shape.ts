/**
 * The fields and types that a keyspace has stored, which an import follows. They are read from the records at both ends of the
 * keyspace and of each index of fields, so the cost does not depend on its size.
 */

import { KeyspaceView, labelOf, type StoredIndex } from '@orbitkv/store/stored'
import { foldName } from '../formats/table.ts'
import { elementsOf, type Scanner } from '../typed/keys.ts'
import { type TextType, typesOf, valuesAt } from '../typed/text.ts'
import type { KeyspaceDefinition } from './definition.ts'

const recordsPerEnd = 100
const entriesPerEnd = 5
/** Records that are maps may each have names of their own. */
const fieldsMax = 500

export interface Field {
  readonly name: string
  readonly types: readonly TextType[]
  /** How the stored records say that it has no value. It is left out if all have one. */
  readonly blank?: 'null' | 'missing' | 'empty' | undefined
  /** The name of an index that reads it. */
  readonly index?: string | undefined
  readonly isUnique?: boolean
  /** Whether a record may lack it: a stored one does, or its index has a default. */
  readonly isOptional: boolean
}

/** It is plain JSON, since the progress of an import keeps it. */
export interface Shape {
  readonly hasRecords: boolean
  readonly fields: readonly Field[]
  /** The types of the whole values. */
  readonly value: readonly TextType[]
  /** The types at each indexed path. */
  readonly paths: readonly (readonly [path: string, types: readonly TextType[]])[]
  /** The types of each element of the tuple keys, if they all have one length. */
  readonly key: readonly (readonly TextType[])[]
}

export const noShape: Shape = { hasRecords: false, fields: [], value: [], paths: [], key: [] }

export async function shapeOf(keyspace: KeyspaceDefinition, scan: Scanner): Promise<Shape> {
  const view = new KeyspaceView(keyspace as never)
  const indexes = keyspace.indexes.filter(({ fields }) => fields !== undefined)
  const built = indexes.filter(({ isUnbuilt }) => !isUnbuilt) as StoredIndex[]
  const keys: unknown[][] = []
  const values: unknown[] = []
  for (const index of [undefined, ...built])
    for (const reverse of [false, true]) {
      const limit = index ? entriesPerEnd : recordsPerEnd
      for await (const record of scan(view, { range: { reverse }, index, limit, keysOnly: !view.holdsJson })) {
        if (view.key?.name.endsWith('tuple')) keys.push(elementsOf(view, record))
        if (view.holdsJson) values.push(...decoded(view, record.value))
      }
    }
  const records = values.filter(isRecord)
  const paths = [...new Set(indexes.flatMap(({ fields }) => fields!))]
  const names = new Set([...paths.map(rootOf), ...records.flatMap(Object.keys)])
  function fieldOf(name: string): Field {
    const found = records.map((record) => (Object.hasOwn(record, name) ? record[name] : undefined))
    const own = indexes.filter(({ fields }) => fields!.map(rootOf).includes(name))
    const hasDefault = ({ fields, defaults }: (typeof own)[number]): boolean =>
      typeof defaults?.[fields!.map(rootOf).indexOf(name)]?.[0] === 'string'
    const blank = ([null, undefined, ''] as unknown[]).findIndex((one) => found.includes(one))
    return {
      name,
      types: typesOf(found),
      blank: (['null', 'missing', 'empty'] as const)[blank],
      index: own[0] && labelOf(own[0]),
      isUnique: own.some(({ unique }) => unique),
      isOptional: found.includes(undefined) || own.every(hasDefault),
    }
  }
  const isUniform = keys.every(({ length }) => length === keys[0].length)
  return {
    hasRecords: values.length > 0,
    fields: [...names].slice(0, fieldsMax).map(fieldOf),
    value: typesOf(values),
    paths: paths.map((path) => [path, typesOf(records.flatMap((record) => valuesAt(record, path)))]),
    key: isUniform ? (keys[0] ?? []).map((_, at) => typesOf(keys.map((key) => key[at]))) : [],
  }
}

/** Bytes that the codec cannot decode say nothing about the fields. */
function decoded(view: KeyspaceView, value: Uint8Array): unknown[] {
  try {
    return [view.value!.decode(value, 0, value.length)]
  } catch {
    return []
  }
}

export function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype
}

export function rootOf(path: string): string {
  return path.split('.')[0]
}

/** Returns a function that finds the field that a file's name means, regardless of case and spacing. An indexed one comes first. */
export function fieldFinder({ fields }: Shape): (name: string) => Field | undefined {
  const byName = Map.groupBy(fields, ({ name }) => foldName(name))
  return (name) => {
    const alike = byName.get(foldName(name)) ?? []
    const wanted = alike.some(({ index }) => index) ? alike.filter(({ index }) => index) : alike
    return wanted.length === 1 ? wanted[0] : wanted.find((field) => field.name === name)
  }
}

/**
 * Says why a file with these names would leave its records out of an index. A field that stored records lack too may be absent,
 * unless the file has a name that the keyspace does not know, which could be that field.
 */
export function missingField(
  shape: Shape,
  names: readonly string[],
  known: (name: string) => boolean,
): { readonly problem: string; readonly advice: string } | undefined {
  const find = fieldFinder(shape)
  const present = names.map(find)
  const hasUnknown = names.some((name, at) => present[at] === undefined && !known(name))
  const lacking = shape.fields.find(
    (field) => field.index && !present.includes(field) && !known(field.name) && (hasUnknown || !field.isOptional),
  )
  if (lacking === undefined) return undefined
  const { name, index } = lacking
  return {
    problem: `the file has no ${JSON.stringify(name)}, so the index ${index} would lack its records`,
    advice: `give a column that name, for which --columns with --header-line can replace a header; if the records have no such field, add ${name}:optional to the flag --types`,
  }
}

/** Says why a record would sort apart from the stored ones in an index. */
export function indexMisfit({ paths }: Pick<Shape, 'paths'>, record: unknown): string | undefined {
  for (const [path, stored] of paths) {
    const other = stored.length > 0 && typesOf(valuesAt(record, path)).find((type) => !stored.includes(type))
    if (other)
      return `the indexed field ${JSON.stringify(path)} has the type ${other}, and ${stored.join(' or ')} in the keyspace`
  }
  return undefined
}
