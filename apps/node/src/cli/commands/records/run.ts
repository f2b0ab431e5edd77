/** `orbit keyspaces`, and get, put, del and scan with `--keyspace`. */

import { formatBytes } from '@orbitkv/base'
import { prefixEnd } from '@orbitkv/bytes'
import { type ByteRange, KeyspaceView, type StoredIndex } from '@orbitkv/store/stored'
import { bytesFromText, type Encoding, jsonFromBytes, textFromBytes } from '@orbitkv/transfer/basics'
import { KeyReader, type Scanner } from '@orbitkv/transfer/typed'
import { cliErrors } from '../../../errors.ts'
import { escapeText, exactText, table, thousands } from '../../../text.ts'
import type { Arguments } from '../../args/parse.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'
import { openEither, type Purpose } from '../../open-target.ts'
import { encodingOf, naming, rangeOf } from '../../range-flags.ts'
import { type Place, placeOf } from './place.ts'

export async function keyspaces(context: Context): Promise<number> {
  const { output, json } = context
  const views = (await withPlace(context, 'read', (place) => place.list())).map((one) => new KeyspaceView(one))
  if (json) await output.json({ keyspaces: views.map(documentOf) })
  else await output.lines(views.length === 0 ? ['no typed keyspaces'] : linesOf(views))
  return exitCodes.ok.code
}

function documentOf(view: KeyspaceView): object {
  const { name, keyCodec, records, bytes } = view.stored
  const indexes = view.stored.indexes.map((index) => {
    const { fields, unique, multiEntry = false, ignoreCase = false, isBuilt: built, scanned = 0, failure } = index
    const global = view.traitsOf(index).includes('global')
    return { name: view.nameOf(index), fields, unique, multiEntry, ignoreCase, global, built, scanned, failure }
  })
  return { name, keyCodec, valueCodec: view.valueCodec, records, bytes, writable: view.ownCode === undefined, indexes }
}

function linesOf(views: readonly KeyspaceView[]): string[] {
  const rows = views.map(({ stored: { name, records, bytes, keyCodec }, valueCodec }) =>
    [name, thousands(records), formatBytes(bytes), keyCodec, valueCodec].map(escapeText),
  )
  const [heading, ...lines] = table([['keyspace', 'records', 'about', 'keys', 'values'], ...rows], [1, 2])
  const notesOf = (view: KeyspaceView): string[] => [
    ...view.stored.indexes.map((index) => {
      const traits = [index.fields?.join(', ') ?? 'a function', ...view.traitsOf(index), view.progressOf(index) ?? []]
      return `  index ${view.nameOf(index)}: ${traits.flat().join('; ')}`
    }),
    ...(view.ownCode === undefined ? [] : [`  read-only here: only the application has ${view.ownCode}`]),
  ]
  return [heading, ...views.flatMap((view, at) => [lines[at], ...notesOf(view).map(escapeText)])]
}

export function getRecord(context: Context): Promise<number> {
  const { args, output, json } = context
  return withKeyspace(context, 'read', async (place, view, form) => {
    const key = await form.key(args.operand(0) as string)
    const entry = await place.recordsOf(view, key).getEntry(key)
    if (json) {
      const { value, revision = 0, expiresAt } = entry ?? {}
      const expiry = expiresAt ? { expiresAt: new Date(expiresAt).toISOString() } : {}
      await output.lines([form.document(key, value, { found: entry !== undefined, revision, ...expiry })])
      return entry === undefined ? exitCodes.notFound.code : exitCodes.ok.code
    }
    if (entry === undefined) throw cliErrors.not_found({ key: form.text('key', key) })
    const isText = form.encoding === 'text' && view.valueCodec === 'utf8'
    if (args.on('raw') || (isText && !output.isTerminal)) await output.bytes(entry.value)
    else await output.lines([form.text('value', entry.value)])
    return exitCodes.ok.code
  })
}

/** `input` is the value from standard input, if it is given there. */
export function putRecord(context: Context, input: Uint8Array | undefined): Promise<number> {
  const { args, output, notes, json } = context
  return withKeyspace(context, 'change', async (place, view, form) => {
    const key = await form.key(args.operand(0) as string)
    const value = await (input === undefined ? form.value(args.operand(1) as string) : form.fromInput(input))
    const ttl = args.number('ttl')
    await place.checkUnique?.(view, key, value)
    const options = { keepExpiry: true, ...(ttl !== undefined && { ttl }), ...conditionOf(args) }
    const revision = await place.recordsOf(view, key).put(key, value, options)
    if (json) await output.lines([form.document(key, undefined, { bytes: value.length, revision })])
    else {
      await output.lines([`stored ${form.text('key', key)}`])
      notes.line("the application's schema has not checked this value")
    }
    return exitCodes.ok.code
  })
}

export function deleteRecords(context: Context): Promise<number> {
  const { args, output, json } = context
  if (args.operands.length > 1 && args.number('if-revision') !== undefined)
    throw cliErrors.flag_not_here({ flag: '--if-revision', what: 'several keys' })
  return withKeyspace(context, 'change', async (place, view, form) => {
    const keys = await Promise.all(args.operands.map(({ text }) => form.key(text)))
    const deleted: boolean[] = []
    for (const key of keys) deleted.push(await place.recordsOf(view, key).delete(key, conditionOf(args)))
    const count = deleted.filter(Boolean).length
    const documents = keys.map((key, at) => form.document(key, undefined, { deleted: deleted[at] }))
    const text = `deleted ${thousands(count)} of ${thousands(keys.length)}`
    await output.lines([json ? `{"deleted":${count},"keys":[${documents}]}` : text])
    return exitCodes.ok.code
  })
}

export function scanRecords(context: Context): Promise<number> {
  const { args, output, json } = context
  const keysOnly = args.on('keys-only')
  return withKeyspace(context, 'read', async (place, view, form) => {
    const index = indexOf(view, args.text('index'))
    const range = { ...(await form.range(args, index)), reverse: args.on('reverse') }
    const limit = args.number('limit') ?? Number.POSITIVE_INFINITY
    for await (const { key, value, revision } of place.scan(view, { range, index, keysOnly, limit })) {
      const line = json
        ? form.document(key, keysOnly ? undefined : value, { revision })
        : form.text('key', key) + (keysOnly ? '' : `\t${form.text('value', value)}`)
      if (output.add(`${line}\n`)) await output.flush()
    }
    await output.flush()
    return exitCodes.ok.code
  })
}

async function withPlace<Result>(
  context: Context,
  purpose: Purpose,
  use: (place: Place) => Promise<Result>,
): Promise<Result> {
  const directory = async (): Promise<Place> => (await import('./directory.ts')).openDirectory(context, purpose)
  const place = await openEither(context, directory, placeOf)
  try {
    return await use(place)
  } finally {
    await place.close()
  }
}

function withKeyspace(
  context: Context,
  purpose: Purpose,
  use: (place: Place, view: KeyspaceView, form: Form) => Promise<number>,
): Promise<number> {
  const keyspace = context.args.text('keyspace') as string
  const encoding = encodingOf(context.args)
  return withPlace(context, purpose, async (place) => {
    const [stored] = keyspace === '' ? [] : await place.list(keyspace)
    if (stored === undefined) throw cliErrors.no_keyspace({ keyspace })
    const view = new KeyspaceView(stored)
    if (purpose !== 'read' && view.ownCode !== undefined)
      throw cliErrors.application_writes({ keyspace, code: escapeText(view.ownCode) })
    return use(place, view, new Form(view, place.scan, encoding))
  })
}

function indexOf(view: KeyspaceView, name: string | undefined): StoredIndex | undefined {
  if (name === undefined) return undefined
  const index = view.index(name)
  const names = escapeText(view.stored.indexes.map((one) => view.nameOf(one)).join(', ')) || 'none'
  if (index === undefined) throw cliErrors.no_index({ keyspace: view.named.name, index: name, names })
  const progress = view.progressOf(index)
  if (progress !== undefined) throw cliErrors.index_not_ready({ index: name, progress: escapeText(progress) })
  return index
}

function conditionOf(args: Arguments): { ifRevision?: number } {
  const ifRevision = args.number('if-revision')
  return ifRevision === undefined ? {} : { ifRevision }
}

type Part = 'key' | 'value'

/** How keys and values are typed and printed: readably, or as their encoded bytes in hex or base64. */
class Form {
  readonly encoding: Encoding
  readonly #view: KeyspaceView
  readonly #scan: Scanner
  readonly #keys: KeyReader

  constructor(view: KeyspaceView, scan: Scanner, encoding: Encoding) {
    this.#view = view
    this.#scan = scan
    this.#keys = new KeyReader(view, scan)
    this.encoding = encoding
  }

  async key(text: string): Promise<Uint8Array> {
    return this.encoding === 'text'
      ? naming('KEY', () => this.#keys.key(text))
      : bytesFromText(text, this.encoding, 'KEY')
  }

  async value(text: string): Promise<Uint8Array> {
    if (this.encoding !== 'text') return bytesFromText(text, this.encoding, 'VALUE')
    return naming('VALUE', async () => this.#view.valueFrom(text))
  }

  /** Standard input has what `get` writes to a pipe. */
  async fromInput(input: Uint8Array): Promise<Uint8Array> {
    if (this.encoding !== 'text') return input
    const text = exactText(input)
    if (text === undefined) throw cliErrors.misfit({ what: 'VALUE', problem: 'it is not text in UTF-8' })
    return this.#view.valueCodec === 'utf8' ? input : this.value(text.trim())
  }

  async range(args: Arguments, index: StoredIndex | undefined): Promise<ByteRange> {
    if (this.encoding === 'text') {
      const texts = Object.fromEntries(['prefix', 'gt', 'gte', 'lt', 'lte'].map((name) => [name, args.text(name)]))
      return naming('the prefix or a bound', () => new KeyReader(this.#view, this.#scan, index).range(texts))
    }
    const { prefix, limit: _, ...bounds } = rangeOf(args, this.encoding)
    const lt = prefix && prefixEnd(prefix)
    return prefix === undefined ? bounds : { gte: prefix, ...(lt && { lt }) }
  }

  text(part: Part, bytes: Uint8Array): string {
    if (this.encoding !== 'text' || this.#view[part]?.name === 'utf8') return textFromBytes(bytes, this.encoding)
    return forTerminal(this.#view[`${part}Text`](bytes))
  }

  /** A value's text goes into the document as it is, so that its numbers keep all their digits. */
  document(key: Uint8Array, value: Uint8Array | undefined, rest: object): string {
    const jsonOf = (part: Part, bytes: Uint8Array): string =>
      this.encoding === 'text' ? this.#view[`${part}Json`](bytes) : JSON.stringify(jsonFromBytes(bytes))
    const member = value === undefined ? '' : `"value":${jsonOf('value', value)},`
    return forTerminal(`{"key":${jsonOf('key', key)},${member}${JSON.stringify(rest).slice(1)}`)
  }
}

/** Escapes what a terminal would act on or hide, and leaves the JSON equal. A raw tab can only stand between its tokens. */
function forTerminal(json: string): string {
  const escaped = (unit: string): string => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`
  return json.replaceAll('\t', ' ').replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, (found) => found.replace(/./gs, escaped))
}
