/** Lists the retained versions of a key. */

import { checkNames, decodeBytes, encodePathSegment, type JsonEntry } from '../encoding.ts'
import type { Transport } from '../transport.ts'
import type { Bytes, Entry, ReadBytes, ReadOptions } from '../types.ts'

interface Reply {
  readonly entries: JsonEntry[]
  readonly cursor: string | null
}

export async function* history(
  transport: Transport,
  key: Bytes,
  options: ReadOptions = {},
): AsyncIterable<Entry<ReadBytes>> {
  checkNames(options, 'get')
  const path = `/v1/history/${encodePathSegment(key)}`
  let cursor: string | undefined
  do {
    const page: Reply = await transport.read({ method: 'GET', path, key, query: { cursor } }, options)
    yield* page.entries.map(decodeEntry)
    cursor = page.cursor ?? undefined
  } while (cursor !== undefined)
}

function decodeEntry({ key, value, revision, expiresAt, type, time }: JsonEntry): Entry<ReadBytes> {
  return {
    key: decodeBytes(key),
    value: decodeBytes(value),
    revision,
    ...(expiresAt !== undefined && { expiresAt }),
    ...(type !== 'string' && { collection: type }),
    ...(time !== undefined && { time }),
  }
}
