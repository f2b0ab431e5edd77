/** Lists the retained versions of a key. */

import { checkNames, decodeBytes, encodePathSegment, type JsonEntry } from '../encoding.ts'
import type { Transport } from '../transport.ts'
import type { ApiCall, Bytes, Entry, Page, ReadBytes, ReadOptions } from '../types.ts'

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
    const page = await readJsonPage(transport, { path, key, query: { cursor } }, options)
    yield* page.entries
    cursor = page.cursor
  } while (cursor !== undefined)
}

export async function readJsonPage(
  transport: Transport,
  call: Omit<ApiCall, 'method'>,
  options: ReadOptions,
): Promise<Page<ReadBytes>> {
  const { entries, cursor } = await transport.read<Reply>({ method: 'GET', ...call }, options)
  return { entries: entries.map(decodeEntry), cursor: cursor ?? undefined }
}

function decodeEntry({ key, value, revision, expiresAt, type, time, keyOffset }: JsonEntry): Entry<ReadBytes> {
  return {
    key: decodeBytes(key),
    value: decodeBytes(value),
    revision,
    ...(expiresAt !== undefined && { expiresAt }),
    ...(type !== 'string' && { collection: type }),
    ...(time !== undefined && { time }),
    ...(keyOffset !== undefined && { keyOffset }),
  }
}
