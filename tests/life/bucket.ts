/** A model of an object storage service on simulated time. It outlasts every cluster. */

import type { Random } from '@orbitkv/base'
import { type ObjectStore, objectsErrors } from '@orbitkv/objects'
import type { Clock } from '@orbitkv/runtime'

const where = 'the simulated bucket'
const delayMsMax = 8
const outage = (key: string): Error =>
  objectsErrors.unreachable({ operation: 'requesting', key, where, attempts: 1, reason: 'an outage' })

export class Bucket {
  /** While it is set, a request fails, and half of the time takes effect all the same. */
  isFailing = false
  /** Uploads of the keys that match fail. */
  refused: RegExp | undefined
  /** Listings leave out the keys that match, as those of some services do while an object is new. */
  unlisted: RegExp | undefined
  /** Whether the clusters claim it, as servers do. The other lives keep every cluster's backups in it, side by side. */
  hasOwner = false
  requestCount = 0
  readonly objects = new Map<string, Uint8Array>()
  readonly #random: Random

  constructor(random: Random) {
    this.#random = random
  }

  /** A client whose requests run on `clock`, so that they end with its process. */
  connect(clock: Clock): ObjectStore {
    const objects = this.objects
    const request = async <Result>(key: string, run: () => Result): Promise<Result> => {
      this.requestCount++
      await clock.sleep(this.#random.between(1, delayMsMax))
      if (!this.isFailing) return run()
      if (this.#random.chance(2)) run()
      throw outage(key)
    }
    const read = (key: string): Uint8Array => {
      if (!objects.has(key)) throw objectsErrors.not_found({ key, where })
      return objects.get(key)!
    }
    const isListed = (key: string, prefix: string): boolean => key.startsWith(prefix) && !this.unlisted?.test(key)
    return {
      where,
      put: (key, body, options) =>
        request(key, () => {
          if (this.refused?.test(key)) throw outage(key)
          if (options?.ifAbsent && objects.has(key)) throw objectsErrors.exists({ key, where })
          objects.set(key, new Uint8Array(body))
        }),
      get: (key) => request(key, () => read(key).slice()),
      getRange: (key, start, end) => request(key, () => read(key).slice(start, end)),
      head: (key) => request(key, () => (objects.has(key) ? { key, bytes: read(key).length } : undefined)),
      delete: (key) => request(key, () => void objects.delete(key)),
      async *list(prefix, options) {
        const keys = await request(prefix, () => [...objects.keys()].filter((key) => isListed(key, prefix)))
        const entryOf = (key: string): string => key.slice(0, key.indexOf('/', prefix.length) + 1) || key
        for (const key of keys) if (objects.has(key)) options?.sizes?.set(key, read(key).length)
        yield* new Set((options?.shallow ? keys.map(entryOf) : keys).sort())
      },
      sweep: async () => 0,
      close() {},
    }
  }
}
