/**
 * Writes entries as a Parquet file with hyparquet-writer. The columns `key` and `value` are byte arrays; `revision`,
 * `expires_at` and `keyspace` are nullable. Spec: docs/formats/export-v2.md
 *
 * One row group is buffered at a time, with at most `groupRowsMax` rows and about `groupBytesMax` bytes. The file is
 * readable only after `finish` has written its footer.
 */

import { MiB } from '@orbitkv/base'
import type { SchemaElement } from 'hyparquet-writer'
import { definitionJson, type KeyspaceDefinition } from '../keyspaces/definition.ts'
import { loadPeer } from '../peers.ts'
import { asTyped, type Origin } from './exported.ts'
import type { Entry } from './mapping.ts'

export const groupRowsMax = 100_000
export const groupBytesMax = 16 * MiB

const columns: SchemaElement[] = [
  { name: 'key', type: 'BYTE_ARRAY', repetition_type: 'REQUIRED' },
  { name: 'value', type: 'BYTE_ARRAY', repetition_type: 'REQUIRED' },
  { name: 'revision', type: 'INT64', repetition_type: 'OPTIONAL' },
  { name: 'expires_at', type: 'INT64', converted_type: 'TIMESTAMP_MILLIS', repetition_type: 'OPTIONAL' },
  { name: 'keyspace', type: 'BYTE_ARRAY', converted_type: 'UTF8', repetition_type: 'OPTIONAL' },
]

export class ParquetEncoder {
  readonly #bytes: { index: number; getBytes(): Uint8Array }
  readonly #writer: { write(group: object): unknown; finish(): unknown }
  readonly #write: (bytes: Uint8Array) => Promise<void>
  readonly #columnCount: number
  #rows: (Entry & { readonly keyspace: string | null })[] = []
  #rowsBytes = 0

  private constructor(
    bytes: { index: number; getBytes(): Uint8Array },
    writer: { write(group: object): unknown; finish(): unknown },
    write: (bytes: Uint8Array) => Promise<void>,
    columnCount: number,
  ) {
    this.#columnCount = columnCount
    this.#bytes = bytes
    this.#writer = writer
    this.#write = write
  }

  /** Creates an encoder that sends its output to `write`. Throws `cli.peer_missing` without hyparquet-writer. */
  static async open(
    write: (bytes: Uint8Array) => Promise<void>,
    version: string,
    keyspaces: readonly KeyspaceDefinition[],
  ): Promise<ParquetEncoder> {
    const { ByteWriter, ParquetWriter } = await loadPeer(
      'hyparquet-writer',
      'writing Parquet',
      () => import('hyparquet-writer'),
    )
    const bytes = new ByteWriter()
    const used = columns.slice(0, keyspaces.length > 0 ? undefined : -1)
    const writer = new ParquetWriter({
      writer: bytes,
      schema: [{ name: 'entries', num_children: used.length }, ...used],
      createdBy: `OrbitKV ${version}`,
      kvMetadata: keyspaces.map((one) => ({ key: `orbitkv.keyspace.${one.name}`, value: definitionJson(one) })),
    })
    return new ParquetEncoder(bytes, writer, write, used.length)
  }

  readonly add = async (entries: readonly Entry[], origin?: Origin): Promise<void> => {
    for (const stored of entries) {
      const entry = { ...asTyped(stored, origin), keyspace: origin?.name ?? null }
      this.#rows.push(entry)
      this.#rowsBytes += entry.key.length + entry.value.length
      if (this.#rows.length >= groupRowsMax || this.#rowsBytes >= groupBytesMax) await this.#endGroup()
    }
  }

  /** An interrupted export gets no footer, so that it cannot be mistaken for a complete file. */
  readonly finish = async (isWhole = true): Promise<void> => {
    if (!isWhole) return
    await this.#endGroup()
    this.#writer.finish()
    await this.#flush()
  }

  async #endGroup(): Promise<void> {
    const rows = this.#rows
    if (rows.length === 0) return
    this.#rows = []
    this.#rowsBytes = 0
    // No dictionary encoding: keys are unique and most values are too. No offset index: it would be kept in memory for
    // every page until the footer is written.
    const plain = { encoding: 'PLAIN', offsetIndex: false }
    this.#writer.write({
      rowGroupSize: rows.length,
      columnData: [
        { name: 'key', data: rows.map(({ key }) => key), ...plain },
        { name: 'value', data: rows.map(({ value }) => value), ...plain },
        {
          name: 'revision',
          data: rows.map(({ revision }) => (revision === undefined ? null : BigInt(revision))),
          ...plain,
        },
        {
          name: 'expires_at',
          data: rows.map(({ expiresAt }) => (expiresAt === 0 ? null : new Date(expiresAt))),
          ...plain,
        },
        { name: 'keyspace', data: rows.map(({ keyspace }) => keyspace), offsetIndex: false },
      ].slice(0, this.#columnCount),
    })
    await this.#flush()
  }

  async #flush(): Promise<void> {
    const block = this.#bytes.getBytes()
    await this.#write(block)
    this.#bytes.index = 0
  }
}
