/** What a transfer needs of a database besides its plain keys, and the writer that sends each entry to its keyspace. */

import { total } from '@orbitkv/base'
import type { Entry } from '../formats/mapping.ts'
import type { ImportTarget } from '../import.ts'
import { isOwnKey, type SiftedReport, type Target, type WriteReport } from '../targets/target.ts'
import type { IndexDefinition, KeyspaceDefinition } from './definition.ts'
import { writeSifted } from './refusals.ts'

/** Spec: docs/formats/keyspaces-v2.md */
const structuredMarker = '!'.charCodeAt(0)

export interface Keyspaces {
  /** All in the order of their names, or only the one with this name. */
  list(name?: string): Promise<KeyspaceDefinition[]>
  targetOf(keyspace: KeyspaceDefinition): Target
  /** Creates a keyspace and those of the indexes that it lacks. Resolves once the indexes of fields are built. */
  declare(keyspace: KeyspaceDefinition, indexes: readonly IndexDefinition[]): Promise<void>
  /** Lets a command write although the keyspace has indexes with functions, or throws `cli.function_index`. */
  allowWrites(keyspace: KeyspaceDefinition): Promise<void>
}

export interface Database {
  readonly plain: Target
  /** Throws `cli.keyspace_over_redis` if the address cannot reach keyspaces. */
  keyspaces(): Promise<Keyspaces>
}

/** The records must fit these indexes. The others are added after the records, for a program or the store to build. */
function isMaintained({ fields, isUnbuilt }: IndexDefinition): boolean {
  return fields !== undefined && !isUnbuilt
}

/** Whether the entry is a record that only `structured` can read, such as one with a Date. Any other begins with `{`. */
function needsStructured({ destination, value }: Entry): boolean {
  return destination?.hasOpenValues === true && value[0] === structuredMarker
}

/** A keyspace is created by its first record, or by `finish`. Progress is stored only behind the records of all earlier writes. */
export class DatabaseWriter implements ImportTarget {
  readonly valueBytesMax: number | undefined
  readonly writeIfFits?: NonNullable<Target['writeIfFits']>
  readonly #database: Database
  readonly #targets = new Map<string, Promise<Target>>()
  #lastWrite: Promise<unknown> = Promise.resolve()
  #hasRecordedCodec = false

  constructor(database: Database) {
    this.#database = database
    this.valueBytesMax = database.plain.valueBytesMax
    if (database.plain.writeIfFits !== undefined)
      this.writeIfFits = async (entry) => (await this.#targetFor([entry])).writeIfFits!(entry)
  }

  write(entries: readonly Entry[]): Promise<WriteReport> {
    const { plain } = this.#database
    const isPlain = this.#targets.size === 0 && entries.every(({ destination }) => destination === undefined)
    const isProgress = ({ key, destination }: Entry): boolean => destination === undefined && isOwnKey(key)
    const written = isPlain ? plain.write(entries) : this.#writeEach(entries, isProgress)
    this.#lastWrite = written
    return written
  }

  async #writeEach(entries: readonly Entry[], isProgress: (entry: Entry) => boolean): Promise<WriteReport> {
    const records = entries.filter((entry) => !isProgress(entry))
    const writes = Array.from(
      Map.groupBy(records, ({ destination }) => destination?.definition).values(),
      async (group) => (await this.#targetFor(group)).write(group),
    )
    const [reports] = await Promise.all([Promise.all(writes), this.#lastWrite])
    if (records.length < entries.length) await this.#database.plain.write(entries.filter(isProgress))
    return { replaced: total(reports, 'replaced') }
  }

  async writeIndexed(entries: readonly Entry[], goesOn: boolean): Promise<SiftedReport> {
    const reports: SiftedReport[] = []
    for (const [keyspace, group] of Map.groupBy(entries, ({ destination }) => destination!.definition))
      reports.push(await writeSifted(await this.#targetFor(group), keyspace, group, goesOn))
    return {
      replaced: total(reports, 'replaced'),
      refused: new Map(reports.flatMap(({ refused = [] }) => [...refused])),
    }
  }

  /** What the target has under the keys of entries that all go to one place. */
  async storedValues(entries: readonly Entry[]): Promise<(Uint8Array | undefined)[]> {
    const keyspace = entries[0].destination?.definition
    const target = keyspace === undefined ? this.#database.plain : (await this.#database.keyspaces()).targetOf(keyspace)
    const keys = entries.map(({ key }) => key)
    if ((await target.hasAny(keys)) === false) return []
    return Promise.all(keys.map((key) => target.get(key)))
  }

  /** Call it once all records are stored. */
  async finish(keyspaces: readonly KeyspaceDefinition[]): Promise<void> {
    for (const keyspace of keyspaces) await (await this.#database.keyspaces()).declare(keyspace, keyspace.indexes)
  }

  /** The target of entries that all go to one place. */
  #targetFor(entries: readonly Entry[]): Promise<Target> {
    const keyspace = entries[0].destination?.definition
    if (keyspace === undefined) return Promise.resolve(this.#database.plain)
    let target = this.#targets.get(keyspace.name) ?? this.#prepare(keyspace)
    if (!this.#hasRecordedCodec && entries.some(needsStructured)) {
      this.#hasRecordedCodec = true
      target = target.then(() => this.#prepare({ ...keyspace, valueCodec: 'structured' }))
    }
    this.#targets.set(keyspace.name, target)
    return target
  }

  async #prepare(keyspace: KeyspaceDefinition): Promise<Target> {
    const keyspaces = await this.#database.keyspaces()
    await keyspaces.allowWrites(keyspace)
    await keyspaces.declare(keyspace, keyspace.indexes.filter(isMaintained))
    return keyspaces.targetOf(keyspace)
  }
}
