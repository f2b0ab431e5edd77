/** Watches of the raw keys or of a typed keyspace. */

import { checkNames, decodeBytes, type JsonEntry, type NamedKeyspace, refuseOption } from './encoding.ts'
import { clientErrors } from './errors.ts'
import type { Transport } from './transport.ts'
import type { ReadBytes, Watch, WatchChange, WatchOptions } from './types.ts'

export function watchChanges<Change>(
  api: Transport,
  options: WatchOptions,
  keyspace: NamedKeyspace | undefined,
  decode: (change: WatchChange<ReadBytes>) => Change | Promise<Change>,
): Watch<Change> {
  const { key, prefix, range, from } = options
  refuseOption(options, 'previous', 'the HTTP API does not send previous values')
  checkNames(options, 'watch')
  checkNames(range, 'the range of a watch')
  if (from !== undefined && (typeof from !== 'string' || !/^[!-~]+$/.test(from))) {
    throw clientErrors.bad_argument({ name: 'from', expected: 'the resumeFrom of a watch or the token of a snapshot' })
  }
  const query = { key, prefix, ...range, keyspace: keyspace?.name, keyCodec: keyspace?.keyCodec }
  return api.subscribe(
    { method: 'GET', path: '/v1/watch', key, query },
    // A subscription awaits what it yields.
    (json: never) => decode(decodeChange(json)) as Change,
    options,
  )
}

function decodeChange(json: JsonEntry & Pick<WatchChange, 'kind' | 'time' | 'last'>): WatchChange<ReadBytes> {
  const { kind, revision, time, last, type } = json
  const common = { key: decodeBytes(json.key), revision, time, last }
  if (kind !== 'put') return { kind, ...common, value: undefined }
  return { kind, ...common, value: decodeBytes(json.value), ...(type !== 'string' && { collection: type }) }
}
