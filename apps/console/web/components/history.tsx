/** The retained versions of a key or record, with its deletions. */

import { useState } from 'preact/hooks'
import { api } from '../api.ts'
import { type JsonBytes, percentEncode } from '../bytes.ts'
import type { Address, Entry } from '../entries.ts'
import { groupBy, integer, utcTime } from '../format.ts'
import { queryString, useQuery } from '../hooks.ts'
import type { ValueForm } from '../value-forms.ts'
import { Card, Empty, Loaded, Table } from './parts.tsx'

interface Props {
  readonly address: Address
  readonly form: ValueForm
  /** The current one. */
  readonly revision: number | undefined
  onLoad?(value: JsonBytes, expiresAt: number | undefined): void
}

export function History({ address: { key, keyspace }, form, revision, onLoad }: Props) {
  const [cursor, setCursor] = useState<string | undefined>(undefined)
  const [shown, setShown] = useState<readonly Entry[]>([])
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
  /** A second version is shown beside the first, and a third replaces the one that was chosen earlier. */
  const toggle = (entry: Entry): void => {
    const others = shown.filter((one) => one.revision !== entry.revision)
    setShown(others.length < shown.length ? others : [...others.slice(-1), entry])
  }
  const rowOf = (entry: Entry) => {
    const { revision: own, time, value, type, expiresAt } = entry
    return [
      integer(own),
      <time key="time">{utcTime(time)}</time>,
      value === undefined ? type : <code class="clip">{form.summaryOf(value)}</code>,
      <span key="actions" class="row actions">
        {own === revision && <span class="muted">current</span>}
        {value !== undefined && own !== revision && onLoad && (
          <button type="button" class="small" onClick={() => onLoad(value, expiresAt)}>
            Load
          </button>
        )}
        {value !== undefined && (
          <button
            type="button"
            class="small"
            aria-pressed={shown.some((one) => one.revision === own)}
            onClick={() => toggle(entry)}
          >
            Show
          </button>
        )}
      </span>,
    ]
  }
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
      {shown.length > 0 && <Versions form={form} entries={shown.toSorted((a, b) => a.revision - b.revision)} />}
    </Card>
  )
}

/** One version in full, or two with the lines marked that the other lacks. */
function Versions({ form, entries }: { form: ValueForm; entries: readonly Entry[] }) {
  const texts = entries.map(({ value }) => form.textOf(value!).text.split('\n'))
  const bare = (line: string): string => line.replace(/,$/, '')
  const marked = (lines: readonly string[], others: readonly string[]) => {
    const spare = groupBy(others, bare)
    return lines.map((line, at) =>
      spare.get(bare(line))?.pop() === undefined ? <mark key={at}>{`${line}\n`}</mark> : `${line}\n`,
    )
  }
  return (
    <>
      <div class="versions">
        {entries.map(({ revision, expiresAt }, at) => (
          <figure key={revision}>
            <figcaption class="muted">
              Revision {integer(revision)}
              {expiresAt && `, to expire ${utcTime(expiresAt)}`}
            </figcaption>
            <pre>{texts.length === 1 ? texts[0].join('\n') : marked(texts[at], texts[1 - at])}</pre>
          </figure>
        ))}
      </div>
      {entries.length === 1 && <p class="muted">Show a second version to compare the two.</p>}
    </>
  )
}
