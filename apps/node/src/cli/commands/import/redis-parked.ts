/**
 * The file in which an import of a busy Redis parks its record for a further pass. The import has succeeded, so the record
 * must not stay among the target's keys. docs/formats/redis-import-v1.md specifies the file.
 */

import { hash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { readFile, rename, rm, writeFile } from 'node:fs/promises'
import { resolve } from 'node:path'
import type { Ledger } from '@orbitkv/transfer'

export interface Parked {
  readonly progress: Uint8Array
  readonly ledger: Uint8Array
}

export class ParkedFile {
  readonly path: string

  constructor(folder: string, source: string, target: string) {
    this.path = resolve(folder, `orbit-import-${hash('sha256', `${source}\n${target}`).slice(0, 16)}.state`)
  }

  async read(): Promise<Parked | undefined> {
    if (!existsSync(this.path)) return undefined
    const bytes = await readFile(this.path)
    const lineEnd = bytes.indexOf('\n')
    return lineEnd < 0 ? undefined : { progress: bytes.subarray(0, lineEnd), ledger: bytes.subarray(lineEnd + 1) }
  }

  async write(progress: Uint8Array, ledger: Ledger): Promise<void> {
    const partial = `${this.path}.partial`
    function* parts(): Generator<Uint8Array | string> {
      yield* [progress, '\n']
      yield* ledger.chunks()
    }
    try {
      await writeFile(partial, parts(), { flush: true })
      await rename(partial, this.path)
    } finally {
      if (existsSync(partial)) await rm(partial)
    }
  }

  async remove(): Promise<void> {
    if (existsSync(this.path)) await rm(this.path)
  }
}
