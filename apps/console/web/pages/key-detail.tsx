/** One key: its value, editor and history. Every write requires the revision that the edit started from. */

import { useState } from 'preact/hooks'
import { ApiError, api, type ErrorBody } from '../api.ts'
import {
  escapeBytes,
  fromJson,
  isPlainText,
  type JsonBytes,
  percentEncode,
  toJson,
  unescapeBytes,
  utf8,
} from '../bytes.ts'
import { Card, Empty, Facts, Loaded, Problem, Table } from '../components/parts.tsx'
import { bytes, dateTime, integer } from '../format.ts'
import { useQuery } from '../hooks.ts'
import { Collection } from './collection.tsx'
import { Expiry } from './expiry.tsx'

export interface Entry {
  readonly key: JsonBytes
  readonly value?: JsonBytes
  readonly type: string
  readonly size: number
  readonly revision: number
  readonly expiresAt?: number
  /** Only in histories. */
  readonly time?: number
}

interface Draft {
  readonly text: string
  readonly isEscaped: boolean
  /** 0 if the key must not exist. */
  readonly ifRevision: number
  readonly expiresAt?: number
}

/** Laying out more text than this takes a noticeable time, so it waits for a click. */
const previewCharsMax = 20_000
const historyVersions = 20
const summaryBytesMax = 200
/** Unsaved edits by key, so that looking at another key does not discard them. */
const drafts = new Map<string, Draft>()
addEventListener('beforeunload', (event) => drafts.size > 0 && event.preventDefault())

export function KeyDetail({ name, onChange }: { name: string; onChange(): void }) {
  const query = useQuery(async () => (await run<{ entry: Entry | null }>(name, { op: 'get' })).entry, [name])
  const [draft, setDraftState] = useState(drafts.get(name))
  const [error, setError] = useState<ApiError | undefined>(undefined)
  const [isBusy, setBusy] = useState(false)
  const entry = query.data
  const setDraft = (next: Draft | undefined): void => {
    if (next === undefined) drafts.delete(name)
    else drafts.set(name, next)
    setDraftState(next)
  }
  const discard = (): void => {
    setDraft(undefined)
    setError(undefined)
  }
  const write = (operation: object): void => {
    if (isBusy) return
    setBusy(true)
    void run(name, operation)
      .then(discard, setError)
      .finally(() => {
        setBusy(false)
        query.reload()
        onChange()
      })
  }
  const draftOf = (value: JsonBytes): Draft => ({
    text: isPlainText(value) ? value : escapeBytes(value),
    isEscaped: !isPlainText(value),
    ifRevision: entry?.revision ?? 0,
    expiresAt: entry?.expiresAt,
  })
  const save = (): void => draft && write(putOf(draft))
  const remove = (): void => {
    if (entry && confirm(`Delete ${name}?`)) write({ op: 'delete', ifRevision: entry.revision })
  }
  if (query.error?.code === 'kv.wrong_type') return <Collection name={name} />
  const shown = draft ?? (entry?.value === undefined ? undefined : draftOf(entry.value))
  return (
    <>
      <section class="card" aria-label="Key">
        <h2 class="name">{name}</h2>
        <Loaded query={query}>
          {(found) =>
            found === null ? (
              <Empty>This key does not exist. If it was deleted, load a version from its history and save it.</Empty>
            ) : (
              <Facts
                items={{
                  Type: found.type,
                  Size: bytes(found.size),
                  Revision: integer(found.revision),
                }}
              />
            )
          }
        </Loaded>
        {entry && <Expiry name={name} expiresAt={entry.expiresAt} onChange={query.reload} />}
        {shown && <ValueField draft={shown} onInput={(text) => setDraft({ ...shown, text })} onSave={save} />}
        {error?.status === 412 ? (
          <p class="notice warn" role="alert">
            <strong>Nothing was written</strong> This key has changed since you opened it. The history shows the newer
            value.
            {draft && ' Discard your edit to start from there.'}
          </p>
        ) : (
          <Problem error={error} />
        )}
        <div class="row">
          {shown && (
            <button type="button" class="primary" aria-disabled={!draft} onClick={save}>
              Save
            </button>
          )}
          {draft && (
            <button type="button" onClick={discard}>
              Discard
            </button>
          )}
          <button type="button" onClick={query.reload}>
            Refresh
          </button>
          {entry?.value !== undefined && (
            <button type="button" onClick={() => download(entry.value!)}>
              Download
            </button>
          )}
          {entry && (
            <button type="button" class="danger end" onClick={remove}>
              Delete
            </button>
          )}
        </div>
      </section>
      {entry !== undefined && (
        <History name={name} revision={entry?.revision} onRestore={(value) => setDraft(draftOf(value))} />
      )}
    </>
  )
}

export function NewKey({ prefix, onCreated }: { prefix: string; onCreated(name: string): void }) {
  const [name, setName] = useState(prefix)
  const [draft, setDraft] = useState<Draft>({ text: '', isEscaped: false, ifRevision: 0 })
  const [error, setError] = useState<ApiError | undefined>(undefined)
  const create = (): void => {
    if (name !== '') run(name, putOf(draft)).then(() => onCreated(escapeBytes(unescapeBytes(name))), setError)
  }
  return (
    <Card title="New key">
      <label>
        Key <input spellcheck={false} value={name} onInput={(event) => setName(event.currentTarget.value)} />
      </label>
      <ValueField draft={draft} onInput={(text) => setDraft({ ...draft, text })} onSave={create} />
      {error?.status === 412 ? (
        <p class="notice warn" role="alert">
          This key already exists.
        </p>
      ) : (
        <Problem error={error} />
      )}
      <div class="row">
        <button type="button" class="primary" aria-disabled={name === ''} onClick={create}>
          Create
        </button>
      </div>
    </Card>
  )
}

function ValueField({ draft, onInput, onSave }: { draft: Draft; onInput(text: string): void; onSave(): void }) {
  const [isExpanded, setExpanded] = useState(false)
  const isCut = !isExpanded && draft.text.length > previewCharsMax
  return (
    <>
      <label>
        {draft.isEscaped ? 'Value, with \\xNN for bytes that are not text' : 'Value'}
        <textarea
          rows={10}
          spellcheck={false}
          readOnly={isCut}
          value={isCut ? draft.text.slice(0, previewCharsMax) : draft.text}
          onInput={(event) => {
            setExpanded(true)
            onInput(event.currentTarget.value)
          }}
          onKeyDown={(event) => event.key === 'Enter' && (event.ctrlKey || event.metaKey) && onSave()}
        />
      </label>
      {isCut && (
        <p class="row muted">
          This is the start of the value.{' '}
          <button type="button" onClick={() => setExpanded(true)}>
            Show and edit all
          </button>
        </p>
      )}
    </>
  )
}

function History({
  name,
  revision,
  onRestore,
}: {
  name: string
  revision?: number
  onRestore(value: JsonBytes): void
}) {
  const [cursor, setCursor] = useState<string | undefined>(undefined)
  const path = `v1/history/${percentEncode(unescapeBytes(name))}?limit=${historyVersions}${cursor ? `&cursor=${cursor}` : ''}`
  // Browsers resolve `.` and `..` in a path, however they are encoded.
  const isAddressable = name !== '.' && name !== '..'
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
    value === undefined ? type : <code class="clip">{escapeBytes(fromJson(value).subarray(0, summaryBytesMax))}</code>,
    own === revision ? (
      <span class="muted">current</span>
    ) : (
      value !== undefined && (
        <button type="button" class="small" onClick={() => onRestore(value)}>
          Load
        </button>
      )
    ),
  ]
  return (
    <Card title="History" aside={aside}>
      <Loaded query={query}>
        {({ entries }) =>
          entries.length === 0 ? (
            <Empty>No versions to show.</Empty>
          ) : (
            <Table label="Versions" head={['Revision', 'Time', 'Value', '']} rows={entries.map(rowOf)} right={[3]} />
          )
        }
      </Loaded>
    </Card>
  )
}

function putOf({ text, isEscaped, ifRevision, expiresAt }: Draft): object {
  const kept = expiresAt === undefined ? {} : { keepExpiry: true, lease: 0 }
  return { op: 'put', value: toJson(isEscaped ? unescapeBytes(text) : utf8(text)), ifRevision, ...kept }
}

/** A batch carries the key in its body, where any bytes survive. */
async function run<Result>(name: string, operation: object): Promise<Result> {
  const operations = [{ ...operation, key: toJson(unescapeBytes(name)) }]
  const [result] = (await api<{ results: (Result & { error?: ErrorBody })[] }>('v1/batch', { operations })).results
  if (result.error !== undefined) throw new ApiError(result.error)
  return result
}

function download(value: JsonBytes): void {
  const href = URL.createObjectURL(new Blob([fromJson(value)], { type: 'application/octet-stream' }))
  Object.assign(document.createElement('a'), { href, download: 'value.bin' }).click()
  URL.revokeObjectURL(href)
}
