/** Small documents that every node sees, such as the users. They live in the coordinator, and are read from its cache. */

import type { Metadata } from '@orbitkv/coordination'

export class SharedDocuments {
  readonly #metadata: Metadata

  constructor(metadata: Metadata) {
    this.#metadata = metadata
  }

  read(name: string): { readonly text: string; readonly version: number } | undefined {
    const record = this.#metadata.get('shared', name)
    return record && { text: record.text, version: record.sequence }
  }

  /** False if the document is not at `expectedVersion` (0: absent); `read` then returns a newer one. */
  async swap(name: string, text: string, expectedVersion: number): Promise<boolean> {
    // The refresh fails if the coordinator has lost the cluster. Without it, creating a document would succeed.
    await this.#metadata.refresh()
    const record = this.#metadata.get('shared', name)
    if ((record?.sequence ?? 0) !== expectedVersion) return false
    const written = await this.#metadata.swap('shared', name, record, {
      ...record,
      text,
      sequence: expectedVersion + 1,
    })
    return written !== undefined
  }
}
