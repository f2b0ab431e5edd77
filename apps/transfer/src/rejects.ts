/**
 * The rejects file of an import: NDJSON with one document per skipped record (schemas.ts).
 *
 * Lines are synced before the batch that acknowledges them. A resumed import truncates the file to the acknowledged
 * size, so no record appears twice. The file is created on the first reject.
 */

import { type FileHandle, open } from 'node:fs/promises'
import { syncHandle } from '@orbitkv/runtime'
import { fileFailed } from './export-sink.ts'

export class Rejects<Fault> {
  readonly path: string
  readonly #document: (fault: Fault) => Readonly<Record<string, unknown>>
  #handle: FileHandle | undefined
  #pending = ''
  #bytes = 0

  /**
   * Starts a new file, which is not opened until the first reject. `document` builds the JSON for a rejected record.
   */
  constructor(path: string, document: (fault: Fault) => Readonly<Record<string, unknown>>) {
    this.path = path
    this.#document = document
  }

  /** Opens the file, keeping the first `bytes` bytes from an earlier run. With 0, a new file is started. */
  static async open<Fault>(
    path: string,
    document: (fault: Fault) => Readonly<Record<string, unknown>>,
    bytes: number,
  ): Promise<Rejects<Fault>> {
    const rejects = new Rejects(path, document)
    if (bytes > 0) await rejects.#openAt(bytes)
    return rejects
  }

  /** Bytes of the file after the last `flush`. */
  get bytes(): number {
    return this.#bytes
  }

  /** The characters that wait for `flush`. */
  get pendingChars(): number {
    return this.#pending.length
  }

  add(fault: Fault): void {
    this.#pending += `${JSON.stringify(this.#document(fault))}\n`
  }

  /** Writes and syncs the added records. */
  async flush(): Promise<void> {
    if (this.#pending === '') return
    const handle = this.#handle ?? (await this.#openAt(0))
    const block = Buffer.from(this.#pending)
    this.#pending = ''
    try {
      for (let written = 0; written < block.length; ) {
        const { bytesWritten } = await handle.write(block, written, block.length - written, this.#bytes + written)
        written += bytesWritten
      }
      await syncHandle(handle)
    } catch (error) {
      throw fileFailed(this.path, error)
    }
    this.#bytes += block.length
  }

  async close(): Promise<void> {
    await this.#handle?.close()
  }

  async #openAt(bytes: number): Promise<FileHandle> {
    try {
      const handle = await open(this.path, bytes > 0 ? 'r+' : 'w')
      this.#handle = handle
      await handle.truncate(bytes)
      this.#bytes = bytes
      return handle
    } catch (error) {
      throw fileFailed(this.path, error)
    }
  }
}
