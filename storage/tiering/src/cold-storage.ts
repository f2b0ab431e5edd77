/** The object store of the cold tier. It is opened on first use, so that a store can open during an outage. */

import type { ObjectStore, OpenObjectsOptions, RequestOptions } from '@orbitkv/objects'
import { tryDelete } from '@orbitkv/objects/write-once'
import { tierErrors } from './errors.ts'

export function objectKey(object: string): string {
  return `cold/${object}`
}

export class ColdStorage {
  readonly #target: string
  readonly #options: OpenObjectsOptions
  readonly #signal: AbortSignal
  #opening: Promise<ObjectStore> | undefined

  /** `signal` aborts all requests. */
  constructor(target: string, options: OpenObjectsOptions, signal: AbortSignal) {
    this.#target = target
    this.#options = options
    this.#signal = signal
  }

  get untilStopped(): RequestOptions {
    return { signal: this.#signal }
  }

  /** Fails for a bad target or a missing package. Makes no request. */
  open(): Promise<ObjectStore> {
    this.#opening ??= openTarget(this.#target, this.#options)
    return this.#opening
  }

  async has(object: string): Promise<boolean> {
    return (await (await this.open()).head(objectKey(object), this.untilStopped)) !== undefined
  }

  async put(object: string, body: Uint8Array): Promise<void> {
    await (await this.open()).put(objectKey(object), body, this.untilStopped)
  }

  async getRange(object: string, start: number, end: number, deadline: AbortSignal): Promise<Uint8Array> {
    return (await this.open()).getRange(objectKey(object), start, end, {
      signal: AbortSignal.any([deadline, this.#signal]),
    })
  }

  /** Resolves to false if the bucket still retains the object. */
  async delete(object: string): Promise<boolean> {
    return tryDelete(await this.open(), objectKey(object), this.untilStopped)
  }

  async close(): Promise<void> {
    const objects = await this.#opening?.catch(() => undefined)
    objects?.close()
  }
}

async function openTarget(target: string, options: OpenObjectsOptions): Promise<ObjectStore> {
  if (target === '') throw tierErrors.not_configured({ tier: 'cold', setting: 'coldTarget (data_tiering.cold_bucket)' })
  const { openObjects } = await import('@orbitkv/objects')
  return openObjects(target, options)
}
