/** Watches a typed keyspace of the embedded store, with the options and changes that the client has. */

import type { Keyspace } from '@orbitkv/engine'
import { storeErrors } from '../errors.ts'
import { checkKnownOptions } from '../options.ts'
import { toOwnBytes } from '../reader.ts'
import type { Store } from '../types.ts'
import type { WatchChange, WatchOptions } from '../watch/types.ts'
import { StoreWatch } from '../watch/watch.ts'
import type { KeyspaceChange, KeyspaceWatch, KeyspaceWatchOptions } from './database-types.ts'
import { noKeyspace } from './keyspaces.ts'
import { decodedKey, decodedValue, type Reading } from './reading.ts'
import { shown } from './schema.ts'
import { encodedWatch } from './typed-rules.ts'

const watchOptions = ['key', 'prefix', 'range', 'from', 'signal']
/** How often a reader looks for a keyspace that the writer has not created yet. */
const creationPollMs = 25

export class TypedWatch<Key, Value> implements KeyspaceWatch<Key, Value> {
  readonly ready: Promise<void> = Promise.resolve()
  readonly #store: Pick<Store, 'watcher'>
  readonly #reading: Reading<Key, Value>
  readonly #options: WatchOptions
  #watched: Keyspace = noKeyspace
  #watch: StoreWatch
  /** The first revision that may have a change, while the keyspace does not exist. */
  #absentUntil: number

  constructor(store: Pick<Store, 'watcher'>, reading: Reading<Key, Value>, options: KeyspaceWatchOptions<Key>) {
    checkKnownOptions(options, watchOptions, 'watch')
    const { from, signal } = options
    if (from !== undefined && !/^\d+$/.test(from)) {
      throw storeErrors.bad_argument({ name: 'from', expected: 'the resumeFrom of a watch', found: shown(from) })
    }
    reading.state.assertReadable()
    this.#store = store
    this.#reading = reading
    this.#options = {
      ...encodedWatch(reading.codecs.key, options, toOwnBytes),
      ...(signal !== undefined && { signal }),
    }
    this.#watch = this.#open(from === undefined ? {} : { from: Number(from) })
    this.#absentUntil = this.#watch.resumeFrom
  }

  get resumeFrom(): string {
    return String(this.#watched === noKeyspace ? this.#absentUntil : this.#watch.resumeFrom)
  }

  async next(): Promise<IteratorResult<KeyspaceChange<Key, Value>, undefined>> {
    try {
      for (;;) {
        const watch = this.#watch
        const step = await watch.next()
        if (watch !== this.#watch) continue
        if (step.done) return step
        if (step.value.kind !== 'progress') return { done: false, value: this.#decode(step.value) }
        this.#followIfCreated()
      }
    } catch (error) {
      this.close()
      throw error
    }
  }

  async return(): Promise<IteratorReturnResult<undefined>> {
    this.close()
    return { done: true, value: undefined }
  }

  close(): void {
    this.#watch.close()
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  #open(start: Pick<WatchOptions, 'from'>): StoreWatch {
    this.#watched = this.#reading.keyspace.record.id
    const options = { ...this.#options, ...start, ...(this.#watched === noKeyspace && { progress: creationPollMs }) }
    return new StoreWatch((ready) => this.#store.watcher(this.#watched, options, ready))
  }

  #followIfCreated(): void {
    this.#reading.state.assertReadable()
    if (this.#reading.keyspace.record.id === noKeyspace) {
      this.#absentUntil = this.#watch.resumeFrom
      return
    }
    this.#watch.close()
    this.#watch = this.#open({ from: this.#absentUntil })
  }

  #decode({ kind, key: keyBytes, value: bytes, revision, time, last }: WatchChange): KeyspaceChange<Key, Value> {
    const key = decodedKey(this.#reading, keyBytes, 0, keyBytes.length)
    if (kind !== 'put') return { kind, key, value: undefined, revision, time, last }
    const value = decodedValue(this.#reading, key, { bytes, valueStart: 0, valueBytes: bytes.length })
    return { kind, key, value, revision, time, last }
  }
}
