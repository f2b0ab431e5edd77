/** The retained versions of a key or record, with its deletions. */

import { useState } from 'preact/hooks'
import { api } from '../api.ts'
import { type JsonBytes, percentEncode } from '../bytes.ts'
import type { Address, Entry } from '../entries.ts'
import { dateTime, integer } from '../format.ts'
import { queryString, useQuery } from '../hooks.ts'
import type { ValueForm } from '../value-forms.ts'
import { Card, Empty, Loaded, Table } from './parts.tsx'

interface Props {
  readonly address: Address
  readonly form: ValueForm
  /** The current one. */
  readonly revision: number | undefined
  onLoad?(value: JsonBytes): void
}

export function History({ address: { key, keyspace }, form, revision, onLoad }: Props) {
  const [cursor, setCursor] = useState<string | undefined>(undefined)
  const segment = percentEncode(key)
  const path = `v1/history/${segment}${queryString({ limit: '20', cursor, keyspace: keyspace?.name, keyCodec: keyspace?.keyCodec })}`
  // Browsers resolve `.` and `..` in a path, however they are encoded.
  const isAddressable = !/^(%2e){0,2}$/.test(segment)
  const query = useQuery(
    async () =>
      isAddressable ? api<{ entries: Entry[]; cursor: string | null }>(path) : { entries: [], cursor: null },
    [path, revision],
  )
  const older = query.data?.cursor
  const aside = (
    <span class="row">
      {cursor && (
        <button type="button" onClick={() => setCursor(undefined)}>
          Newest
        </button>
      )}
      {older && (
        <button type="button" onClick={() => setCursor(older)}>
          Older
        </button>
      )}
    </span>
  )
  const rowOf = ({ revision: own, time, value, type }: Entry) => [
    integer(own),
    <time key="time">{dateTime(time)}</time>,
    value === undefined ? type : <code class="clip">{form.summaryOf(value)}</code>,
    own === revision ? (
      <span class="muted">current</span>
    ) : (
      value !== undefined &&
      onLoad && (
        <button type="button" class="small" onClick={() => onLoad(value)}>
          Load
        </button>
      )
    ),
  ]
  const rowsOf = (entry: Entry) =>
    entry.deletedIn ? [[integer(entry.deletedIn), '', <i key="deleted">deleted</i>, ''], rowOf(entry)] : [rowOf(entry)]
  return (
    <Card title="History" aside={aside}>
      <Loaded query={query}>
        {({ entries }) =>
          entries.length === 0 ? (
            <Empty>
              {isAddressable ? 'No versions to show.' : 'A browser cannot request the history of this key.'}
            </Empty>
          ) : (
            <Table
              label="Versions"
              head={['Revision', 'Time', 'Value', '']}
              rows={entries.flatMap(rowsOf)}
              right={[3]}
            />
          )
        }
      </Loaded>
    </Card>
  )
}
