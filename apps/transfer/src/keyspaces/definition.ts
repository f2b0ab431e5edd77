/** The definition of a keyspace, as an export carries it. Spec: docs/formats/export-v2.md */

import type { RecordedCodecs } from '@orbitkv/codecs'
import type { IndexIdentity } from '@orbitkv/store'
import * as v from 'valibot'

export interface IndexDefinition extends IndexIdentity {
  /** The hash of an index's function. */
  readonly source?: number | undefined
  /** Set if the build has not ended, so that the records need not fit the index. */
  readonly isUnbuilt?: boolean | undefined
}

export interface KeyspaceDefinition extends RecordedCodecs {
  readonly name: string
  readonly indexes: readonly IndexDefinition[]
}

export const exportFormat = 2

const name = v.pipe(v.string(), v.nonEmpty(), v.maxLength(255))
const flag = v.optional(v.boolean())
const index = {
  name,
  label: v.optional(name),
  fields: v.optional(v.pipe(v.array(name), v.nonEmpty())),
  version: v.pipe(v.number(), v.safeInteger(), v.minValue(1)),
  unique: v.boolean(),
  multiEntry: flag,
  ignoreCase: flag,
  skipNull: flag,
  global: flag,
  defaults: v.optional(v.array(v.array(v.nullable(v.string())))),
  source: v.optional(v.number()),
  isUnbuilt: flag,
}
const record = { keyCodec: name, valueCodec: v.optional(name) }
const inFile = v.strictObject({
  format: v.literal(exportFormat),
  ...record,
  indexes: v.pipe(v.array(v.strictObject(index)), v.maxLength(64)),
})

type Stored = Omit<KeyspaceDefinition, 'indexes'> & {
  readonly indexes: readonly (IndexIdentity & { isBuilt: boolean })[]
}

/** Leaves out of a stored keyspace what belongs to one store, such as counts and the progress of builds. */
export function definitionOf(stored: Stored): KeyspaceDefinition {
  const indexes = stored.indexes.map((one) => ({ ...one, isUnbuilt: one.fields && !one.isBuilt ? true : undefined }))
  const sorted = indexes.sort((a, b) => (a.name < b.name ? -1 : 1))
  return v.parse(v.object({ name: v.string(), ...record, indexes: v.array(v.object(index)) }), {
    ...stored,
    indexes: sorted,
  }) as KeyspaceDefinition
}

/** What the store and the server take to declare an index. */
export function identityOf(from: IndexDefinition): IndexIdentity & { readonly source?: number } {
  const { isUnbuilt: _, ...identity } = v.parse(v.object(index), from)
  return identity as IndexIdentity
}

export function definitionJson({ name: _, ...definition }: KeyspaceDefinition): string {
  return JSON.stringify({ format: exportFormat, ...definition })
}

/** Returns the definition, or what is wrong with it. */
export function parseDefinition(keyspace: unknown, json: unknown): KeyspaceDefinition | string {
  if (!v.is(name, keyspace)) return 'a keyspace needs a name of up to 255 characters'
  if (Object(json).format > exportFormat) return 'this definition was written by a newer OrbitKV'
  const { success, output, issues } = v.safeParse(inFile, json)
  if (!success) return `the definition is invalid at ${v.getDotPath(issues[0]) ?? 'its start'}`
  const { format: _, ...definition } = output
  return { name: keyspace, ...definition } as KeyspaceDefinition
}
