/**
 * The keyspaces that an import writes to, and how the text of a file becomes their keys and values. A keyspace that the
 * target has keeps its codecs. A new one gets those of the export, of the flags, or the defaults of `openDatabase`.
 */

import { messageOf } from '@orbitkv/base'
import { bytes, type Codec, codecsOf, fromTyped, type KeyspaceCodecs } from '@orbitkv/codecs'
import { labelOf } from '@orbitkv/store'
import { cliErrors } from '../errors.ts'
import type { KeyspaceDefinition } from './definition.ts'
import { noShape, type Shape } from './shape.ts'

export interface Destination {
  readonly definition: KeyspaceDefinition
  readonly codecs: KeyspaceCodecs
  /** Tells it from the import's other keyspaces. The plain keys have 0. */
  readonly number: number
  /** Set if the import would create it with a key codec that nobody has named. */
  readonly hasDefaultKeys?: boolean
  /** Set if the import would create it for whole records, without recording a value codec. */
  readonly hasOpenValues?: boolean
}

export interface KeyspaceFlags {
  readonly keyspace?: string | undefined
  readonly keyCodec?: string | undefined
  readonly valueCodec?: string | undefined
}

/** What a file without definitions gives as values: whole records as JSON, single cells, or the bytes of an earlier export. */
export type ValueForm = 'records' | 'cells' | 'encoded'

export class Destinations {
  /** What the keyspace of --keyspace has stored. */
  shape: Shape = noShape
  readonly #flags: KeyspaceFlags
  readonly #list: () => Promise<readonly KeyspaceDefinition[]>
  #stored: readonly KeyspaceDefinition[] = []
  /** By the name in the file, which is empty if the file names none. */
  readonly #byName = new Map<string, Destination>()

  private constructor(flags: KeyspaceFlags, list: () => Promise<readonly KeyspaceDefinition[]>) {
    this.#flags = flags
    this.#list = list
  }

  /** `list` gives the target's keyspaces. It is called only if the flags or the file name a keyspace. */
  static async open(
    flags: KeyspaceFlags,
    list: () => Promise<readonly KeyspaceDefinition[]>,
    shapeOf?: (keyspace: KeyspaceDefinition) => Promise<Shape>,
  ): Promise<Destinations> {
    const destinations = new Destinations(flags, list)
    if (flags.keyspace !== undefined) destinations.#stored = await list()
    const stored = destinations.#stored.find(({ name }) => name === flags.keyspace)
    if (stored !== undefined && shapeOf !== undefined) destinations.shape = await shapeOf(stored)
    return destinations
  }

  get all(): KeyspaceDefinition[] {
    return Array.from(this.#byName.values(), ({ definition }) => definition)
  }

  named(name: string): Destination | undefined {
    return this.#byName.get(name)
  }

  /** Takes a definition from an export. Returns why the target cannot have its records, if so. */
  async define(exported: KeyspaceDefinition): Promise<string | undefined> {
    const { keyspace: name = exported.name } = this.#flags
    if (this.#byName.size === 0) this.#stored = await this.#list()
    else if (this.#flags.keyspace !== undefined && !this.#byName.has(exported.name))
      return 'the file has several keyspaces, so it needs no --keyspace'
    const stored = this.#stored.find((one) => one.name === name)
    // A repair gives the codec bytes to a keyspace whose own codec was lost.
    const isRaw = exported.keyCodec === 'bytes' && this.#flags.keyspace !== undefined
    const keyCodec = stored?.keyCodec ?? (isRaw ? this.#flags.keyCodec : undefined) ?? exported.keyCodec
    const valueCodec = stored?.valueCodec ?? exported.valueCodec
    const kindOf = (codec = ''): string => codec.replace(/^json$/, 'structured').replace(/^partitioned /, '')
    if (!isRaw && kindOf(keyCodec) !== kindOf(exported.keyCodec))
      return `the file's keys have the codec ${exported.keyCodec}, and those of the keyspace ${name} have ${keyCodec}`
    if (kindOf(valueCodec) !== kindOf(exported.valueCodec ?? valueCodec))
      return `the file's values have the codec ${exported.valueCodec}, and those of the keyspace ${name} have ${valueCodec}`
    const labels = stored?.indexes.map(labelOf) ?? []
    // An index means something else under another key codec.
    const added = keyCodec === exported.keyCodec ? exported.indexes : []
    const indexes = [...(stored?.indexes ?? []), ...added.filter((one) => !labels.includes(labelOf(one)))]
    const definition = { ...(stored ?? exported), name, keyCodec, valueCodec, indexes }
    this.#checkFlags(definition)
    // The values of a keyspace without a recorded codec were written out with the default one.
    const own = codecsOf({ ...definition, valueCodec: exported.valueCodec && valueCodec })
    const codecs = isRaw ? { ...own, key: checkedBytes(own.key) } : own
    const number = this.#byName.get(exported.name)?.number ?? this.#byName.size + 1
    this.#byName.set(exported.name, { definition, codecs, number })
    return undefined
  }

  /** The keyspace of --keyspace, for records that name none. Throws if its codecs cannot take them. */
  chosen(form: ValueForm): Destination | undefined {
    const { keyspace: name, keyCodec = 'utf8' } = this.#flags
    if (name === undefined || this.#byName.has('')) return this.#byName.get('')
    const refuse = (problem: string, advice: string): Error =>
      cliErrors.keyspace_unfit({ keyspace: name, problem, advice })
    if (this.#byName.size > 0) throw refuse('the file also has plain keys', 'leave out --keyspace')
    const stored = this.#stored.find((one) => one.name === name)
    // JSON suits several codecs, so whole records leave the choice to the first program that writes.
    const valueCodec =
      stored?.valueCodec ?? this.#flags.valueCodec ?? (form === 'cells' && !stored ? 'structured' : undefined)
    const definition = { name, keyCodec, indexes: [], ...stored, valueCodec }
    this.#checkFlags(definition)
    const codecs = codecsOf(definition)
    if (form === 'cells' && valueCodec === undefined)
      throw refuse('it has recorded no value codec', 'name it with --value-codec')
    if (form !== 'encoded' && (codecs.key === undefined || codecs.value === undefined))
      throw refuse(
        `only its application has the codec ${codecs.key ? valueCodec : definition.keyCodec}`,
        'write the records from a program',
      )
    if (form === 'records' && !holdsJson(codecs.value) && !holdsText(codecs.value))
      throw refuse(`its value codec ${valueCodec} cannot hold a whole record`, 'name one column with --value')
    const hasDefaultKeys = form !== 'encoded' && !stored && this.#flags.keyCodec === undefined
    const hasOpenValues = form === 'records' && !stored && valueCodec === undefined
    this.#byName.set('', { definition, codecs, number: 1, hasDefaultKeys, hasOpenValues })
    return this.#byName.get('')
  }

  #checkFlags(definition: KeyspaceDefinition): void {
    const isNew = !this.#stored.some(({ name }) => name === definition.name)
    for (const [flag, member] of [
      ['--key-codec', 'keyCodec'],
      ['--value-codec', 'valueCodec'],
    ] as const) {
      const given = this.#flags[member]
      if (given === undefined) continue
      const isKnown = given === 'msgpack' || codecsOf({ keyCodec: given }).key !== undefined
      const fault =
        given !== definition[member]
          ? `the keyspace ${definition.name} has the codec ${definition[member]}`
          : 'must be utf8, bytes, tuple, "partitioned tuple", u32, i32, u64, u64Big, float64, json, structured or msgpack; a keyspace with a codec of its own must be created by its program'
      if (given !== definition[member] || (isNew && !isKnown))
        throw cliErrors.flag_invalid({ flag, given, fault, command: 'import' })
    }
  }
}

/** Takes only the bytes that a codec can decode. */
function checkedBytes(codec: Codec<unknown> | undefined): Codec<unknown> {
  function encode(value: Uint8Array): Uint8Array {
    const encoded = bytes.encode(value) as Uint8Array
    codec?.decode(encoded, 0, encoded.length)
    return encoded
  }
  return { ...bytes, encode }
}

export function holdsJson(codec: Codec<unknown> | undefined): boolean {
  return codec?.name === 'json' || codec?.name === 'structured'
}

export function holdsText(codec: Codec<unknown> | undefined): boolean {
  return codec?.name === 'utf8' || codec?.name === 'bytes'
}

/** Encodes the text of a key or value with `read`, or says why it does not fit. */
export function fit(
  what: 'key' | 'value',
  codec: Codec<unknown> | undefined,
  text: string,
  read: typeof fromTyped = fromText,
): Uint8Array | string {
  try {
    return read(codec, text)
  } catch (error) {
    return `the ${what} ${JSON.stringify(text.slice(0, 60))} does not fit the ${what} codec: ${messageOf(error)}`
  }
}

/** Reads the text of a file that is no export, in which nothing marks bytes. */
function fromText(codec: Codec<unknown> | undefined, text: string): Uint8Array {
  return holdsText(codec) ? Buffer.from(text) : fromTyped(codec, text.trim())
}
