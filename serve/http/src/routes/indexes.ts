/**
 * The route through which a client declares, builds and drops indexes, and the fields that reads and writes have for them.
 *
 * An index spans its keyspace. Reading one therefore needs the right to read the whole keyspace, or else the partition that
 * is read. Changing one also needs the right to write the keyspace.
 */

import { decodeTuple, partitionBytesOf, partitionedTuple, structured } from '@orbitkv/codecs'
import { accessKeyOf, commonPrefix, indexesMax, type KeyRange, type NamedKeyspace } from '@orbitkv/kv'
import type { Router } from '@orbitkv/routing'
import { entriesPerRecordMax, entryBytesMax, fieldsMax } from '@orbitkv/store'
import * as v from 'valibot'
import type { Caller } from '../access.ts'
import { httpErrors } from '../errors.ts'
import { bytes, integer, readQuery } from '../fields.ts'
import { type Route, route } from '../route.ts'
import { keyspaceField, sessionHeader, withSession } from './common.ts'

const recordsMax = 1000
const noBytes = new Uint8Array(0)

export const indexName = v.pipe(v.string(), v.maxLength(255))
const referenceFields = { name: indexName, version: integer(1) }
const identityFields = {
  ...referenceFields,
  unique: v.boolean(),
  multiEntry: v.optional(v.boolean()),
  global: v.optional(v.boolean()),
}
const indexKeys = v.pipe(
  v.array(v.pipe(bytes, v.check(isTuple, 'expected an encoded tuple'))),
  v.maxLength(entriesPerRecordMax),
)
const update = v.strictObject({ ...identityFields, before: indexKeys, after: indexKeys })

export const indexReference = v.strictObject(referenceFields)
export const indexedField = {
  indexed: v.optional(
    v.strictObject({ replaces: integer(), updates: v.pipe(v.array(update), v.maxLength(indexesMax)) }),
  ),
}

/** Other bytes could end in the start of a primary key, and so name the entry of another user's record. */
export function isTuple(indexKey: Uint8Array): boolean {
  try {
    const decode = partitionBytesOf(indexKey) > 0 ? partitionedTuple.decode : decodeTuple
    decode(indexKey, 0, indexKey.length)
    return true
  } catch {
    return false
  }
}

function isStructured(text: string): boolean {
  const encoded = Buffer.from(text)
  try {
    structured().decode(encoded, 0, encoded.length)
    return true
  } catch {
    return false
  }
}

export function requireKeyspace(keyspace: NamedKeyspace | undefined): void {
  if (keyspace === undefined) throw httpErrors.bad_request({ problem: 'an index needs a keyspace' })
}

export function authorizeIndex(caller: Caller, keyspace: NamedKeyspace | undefined, range?: KeyRange): void {
  requireKeyspace(keyspace)
  const prefix = range && partitionBytesOf(range.gte) > 0 ? commonPrefix(range) : noBytes
  caller.authorizePrefix('orbit.range', accessKeyOf(keyspace, prefix.subarray(0, partitionBytesOf(prefix))))
}

/** Whoever may use one key of a keyspace may know its value codec. Without a key, that needs the whole keyspace. */
function codecRightsOf(
  caller: Caller,
  keyspace: NamedKeyspace,
  key: Uint8Array | undefined,
): { mayKnow: boolean; mayWrite: boolean } {
  const name = accessKeyOf(keyspace, key ?? noBytes)
  const mayWrite = key === undefined ? caller.mayWritePrefix(name) : caller.mayWrite('set', name)
  const mayRead = ['get', 'orbit.range', 'orbit.watch'].some((command) => caller.mayRead(command, name, !key))
  return { mayKnow: caller.user.isEnabled && (mayRead || mayWrite), mayWrite }
}

export function keyspaceRoute(router: Router): Route {
  const keyspace = keyspaceField.keyspace.wrapped
  const hex = v.pipe(v.string(), v.maxLength(2 * entryBytesMax), v.regex(/^[\da-f]*$/, 'expected a key in hex'))
  const records = v.pipe(
    v.array(v.strictObject({ key: bytes, revision: integer(), indexKeys })),
    v.maxLength(recordsMax),
  )
  const ofFunction = v.strictObject({ ...identityFields, source: integer() })
  const ofFields = v.strictObject({
    ...ofFunction.entries,
    label: indexName,
    fields: v.pipe(v.array(v.pipe(indexName, v.nonEmpty())), v.minLength(1), v.maxLength(fieldsMax)),
    ignoreCase: v.boolean(),
    skipNull: v.optional(v.boolean()),
    defaults: v.array(v.array(v.nullable(v.pipe(v.string(), v.check(isStructured, 'expected a structured value'))))),
  })
  const indexes = v.pipe(v.array(v.union([ofFunction, ofFields])), v.maxLength(indexesMax))
  const step = { keyspace, index: indexReference, after: v.optional(hex) }
  return route({
    method: 'POST',
    path: '/v1/keyspace',
    name: 'keyspace',
    summary: 'Describe a typed keyspace, or declare, build, check or drop one of its indexes',
    query: v.strictObject(readQuery),
    headers: sessionHeader,
    body: v.variant('action', [
      v.strictObject({
        action: v.literal('describe'),
        keyspace,
        valueCodec: v.optional(indexName),
        key: v.optional(v.pipe(bytes, v.description('Asks only for the value codec, with the right to use this key'))),
        isLenient: v.optional(v.boolean()),
      }),
      v.strictObject({ action: v.literal('declare'), keyspace, indexes }),
      v.strictObject({ action: v.literal('check'), keyspace, index: indexReference, records }),
      v.strictObject({ action: v.literal('fill'), ...step, records, last: hex }),
      v.strictObject({ action: v.literal('finish'), ...step, source: v.optional(integer()) }),
      v.strictObject({ action: v.literal('drop'), keyspace, name: indexName, kept: v.optional(indexName) }),
    ]),
    reply: v.object({ mayChange: v.boolean(), shards: v.array(v.unknown()), isPartial: v.optional(v.boolean()) }),
    async handle(request) {
      const { caller, body } = request
      const { action, keyspace } = body
      const root = accessKeyOf(keyspace, noBytes)
      const mayChange = caller.mayRead('orbit.range', root, true) && caller.mayWritePrefix(root)
      if (body.action === 'describe' && (body.key !== undefined || body.valueCodec !== undefined)) {
        const { valueCodec } = body
        const rights = codecRightsOf(caller, keyspace, body.key)
        if (!rights.mayKnow) return { json: { mayChange: false, shards: [], isPartial: true } }
        const writer = valueCodec !== undefined && rights.mayWrite ? { valueCodec, mayChange } : undefined
        const codecs = await withSession(router, request, (session) => session.valueCodecs(keyspace, writer))
        return { json: { mayChange, shards: codecs.map((valueCodec) => ({ valueCodec })) } }
      }
      // Every client asks for a description, so that of a user who has only some keys is not logged as a denial.
      if (action === 'describe' && !caller.mayRead('orbit.range', root, true))
        return { json: { mayChange: false, shards: [] } }
      authorizeIndex(caller, keyspace)
      if (action !== 'describe' && action !== 'check') caller.authorizeWritingPrefix(root)
      const isLenient = body.action === 'describe' && body.isLenient
      const answers = await withSession(router, request, (session) =>
        session.keyspace({ kind: 'keyspace', ...body }, isLenient),
      )
      const shards = answers.filter((answer) => answer !== undefined)
      if (action === 'declare' || action === 'drop') caller.audit(`${action} index`, 'ok', keyspace.name)
      return { json: { mayChange, shards, ...(shards.length < answers.length && { isPartial: true }) } }
    },
  })
}
