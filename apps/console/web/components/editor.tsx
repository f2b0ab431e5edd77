/** The editor of one key or record, and the form that creates one. */

import type { ComponentChildren } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import { type ApiError, labelled } from '../api.ts'
import { fromJson, type JsonBytes, toBase64, toJson } from '../bytes.ts'
import { type ChangeDraft, type Draft, useDraft } from '../drafts.ts'
import { type Address, baseOf, contentOf, type Entry, isConflict, isInDoubt, read, write } from '../entries.ts'
import { bytes, integer, utcTime } from '../format.ts'
import { useQuery } from '../hooks.ts'
import { useRights } from '../rights.tsx'
import type { ValueForm } from '../value-forms.ts'
import { Expiry, RestoredExpiry, restoredTtl, ttlOf } from './expiry.tsx'
import { History } from './history.tsx'
import { Card, Empty, Facts, Loaded, Problem } from './parts.tsx'

/** The plain keys, or one keyspace. */
export interface Space {
  readonly keyspace?: Address['keyspace']
  readonly form: ValueForm
  /** Shown below a value that can be edited. */
  readonly note?: string
  /** Why nobody can write here from the console. */
  readonly readOnly?: string
}

interface EditorProps {
  readonly space: Space
  readonly name: string
  readonly keyBytes: Uint8Array
  /** Replaces the editor if the key holds a Redis collection. */
  readonly collection?: ComponentChildren
  readonly aside?: ComponentChildren
  onChange(): void
}

/** Laying out more text than this takes a noticeable time, so it waits for a click. */
const previewCharsMax = 20_000

export function Editor({ space, name, keyBytes, collection, aside, onChange }: EditorProps) {
  const { keyspace, form, readOnly } = space
  const address = { key: keyBytes, keyspace }
  const noun = keyspace ? 'record' : 'key'
  const id = JSON.stringify([keyspace?.name, toBase64(keyBytes)])
  const query = useQuery(() => read(address), [id])
  const [draft, changeDraft] = useDraft(id)
  const [ttl, setTtl] = useState('')
  const { error, status, act, clear } = useAction()
  const on = { key: toJson(keyBytes), keyspace }
  const [maySet, mayDelete, mayReadPast] = useRights(
    { command: 'set', ...on, write: true },
    { command: 'del', ...on, write: true },
    { command: 'orbit.at', ...on },
  )
  const entry = query.data
  // A time to live that was typed and never set ends with its field.
  useEffect(() => void (entry || setTtl('')), [entry])
  const isEditable = maySet === true && readOnly === undefined
  const draftOf = (value: JsonBytes): Draft => ({ ...form.textOf(value), ...baseOf(entry) })
  const shown = draft ?? (entry?.value === undefined ? undefined : draftOf(entry.value))
  const finish = (): void => {
    query.reload()
    onChange()
  }
  const save = (): void => {
    if (shown === undefined || !isEditable || (draft === undefined && ttl === '')) return
    changeDraft(() => shown)
    void act('Saved', async () => {
      const value = labelled('Value', () => form.bytesOf(shown))
      const lifetime = shown.restoring ? restoredTtl(shown.restoring) : ttl === '' ? undefined : ttlOf(ttl)
      const revision = await store(address, shown, value, changeDraft, lifetime)
      const saved = { ...entry, key: on.key, type: 'string', value: jsonOf(value), size: value.length, revision }
      query.show(saved)
      setTtl((now) => (now === ttl ? '' : now))
      changeDraft((now) =>
        now && now.text !== shown.text
          ? { ...now, ...baseOf(saved), isRebased: false, restoring: undefined }
          : undefined,
      )
    }).then(finish)
  }
  const remove = (): void => {
    if (!entry || !confirm(`Delete ${name}${draft ? ', and discard your unsaved text' : ''}?`)) return
    void act('Deleted', async () => {
      await write(address, baseOf(entry))
      changeDraft((now) => (now?.text === draft?.text ? undefined : now && { ...now, ...baseOf(null) }))
    }).then(finish)
  }
  const refresh = (): void =>
    void act('', async () => {
      const found = await read(address)
      query.show(found)
      changeDraft((now) =>
        now && !now.known.includes(contentOf(found)) ? { ...now, ...baseOf(found), isRebased: true } : now,
      )
    })
  const discard = (): void => {
    changeDraft(() => undefined)
    setTtl('')
    clear()
  }
  const load = (value: JsonBytes, expiresAt: number | undefined): void => {
    const isTyped =
      draft !== undefined && draft.text !== (entry?.value === undefined ? undefined : form.textOf(entry.value).text)
    if (!isTyped || confirm('Replace your unsaved text with this version?')) {
      // A save keeps the expiry that the key has now.
      changeDraft(() => ({ ...draftOf(value), restoring: expiresAt && !entry?.expiresAt ? { expiresAt } : undefined }))
      setTtl('')
      clear()
    }
  }
  if (query.error?.code === 'kv.wrong_type') return collection
  const isOvertaken = draft !== undefined && entry !== undefined && !draft.known.includes(contentOf(entry))
  return (
    <>
      <section class="card" aria-label={keyspace ? 'Record' : 'Key'}>
        <header>
          <h2 class="name">{name}</h2>
          {aside}
        </header>
        <Loaded query={query}>
          {(found) =>
            found === null ? (
              <Empty>
                This {noun} does not exist.
                {isEditable && mayReadPast && ' If it was deleted, load a version from its history and save it.'}
              </Empty>
            ) : (
              <Facts items={factsOf(found, keyspace === undefined)} />
            )
          }
        </Loaded>
        {entry && !keyspace && !draft?.restoring && (
          <Expiry
            keyBytes={keyBytes}
            expiresAt={entry.expiresAt}
            text={ttl}
            onInput={(text) => {
              setTtl(text)
              if (isAboutText(error)) clear()
            }}
            onChange={query.reload}
          />
        )}
        {readOnly && <p class="notice neutral">{readOnly}</p>}
        {maySet === false && !readOnly && <p class="muted">You have no right to change this {noun}.</p>}
        {shown && (
          <ValueField
            draft={shown}
            isReadOnly={!isEditable}
            onInput={(text) => {
              changeDraft((now) => ({ ...(now ?? shown), text }))
              if (status === 'Saved' || isAboutText(error)) clear()
            }}
            onSave={save}
          />
        )}
        {draft?.restoring && isEditable && (
          <RestoredExpiry
            restoring={draft.restoring}
            onChange={(restoring) => {
              changeDraft((now) => now && { ...now, restoring })
              clear()
            }}
          />
        )}
        {shown && isEditable && space.note && <p class="muted">{space.note}</p>}
        {isConflict(error) ? (
          <p class="notice warn" role="alert">
            <strong>Nothing was written</strong> This {noun} has changed since you opened it.
            {draft && ' Press Refresh and save again to replace that change, or discard your edit.'}
          </p>
        ) : (
          <Problem error={error} labels={labels}>
            {error && isInDoubt(error) && draft && 'Your text may have been saved. It is safe to save it again.'}
          </Problem>
        )}
        {(isOvertaken || draft?.isRebased) && (
          <label>
            {isOvertaken ? 'Stored by somebody else meanwhile' : 'Stored by somebody else meanwhile; Save replaces it'}
            <textarea
              readOnly
              rows={6}
              value={entry?.value === undefined ? '(deleted)' : form.textOf(entry.value).text.slice(0, previewCharsMax)}
            />
          </label>
        )}
        <div class="row wrap">
          {shown && isEditable && (
            <button type="button" class="primary" aria-disabled={!draft && ttl === ''} onClick={save}>
              Save
            </button>
          )}
          {draft && (
            <button type="button" onClick={discard}>
              Discard
            </button>
          )}
          <button type="button" onClick={refresh}>
            Refresh
          </button>
          {entry?.value !== undefined && !keyspace && (
            <button type="button" onClick={() => download(entry.value!)}>
              Download
            </button>
          )}
          <span class="muted" aria-live="polite">
            {draft && status === 'Saved' ? 'Saved, except for your latest changes' : status}
          </span>
          {entry && mayDelete && !readOnly && (
            <button type="button" class="danger end" onClick={remove}>
              Delete
            </button>
          )}
        </div>
      </section>
      {entry !== undefined && mayReadPast && (
        <History address={address} form={form} revision={entry?.revision} onLoad={isEditable ? load : undefined} />
      )}
    </>
  )
}

interface CreatorProps {
  readonly space: Space
  readonly initial: Pick<Draft, 'name' | 'text'>
  readonly keyHint?: string
  keyOf(name: string): Uint8Array | Promise<Uint8Array>
  onCreated(key: Uint8Array): void
}

export function Creator({ space: { keyspace, form, note }, initial, keyHint, keyOf, onCreated }: CreatorProps) {
  const [stored, changeDraft] = useDraft(JSON.stringify([keyspace?.name]))
  const blank: Draft = { ...initial, isEscaped: false, ...baseOf(null) }
  const draft = stored ?? blank
  const { name = '' } = draft
  const { error, status, act, clear } = useAction()
  const edit: ChangeDraft = (change) => {
    changeDraft(change)
    if (error && !isInDoubt(error)) clear()
  }
  const keyField = useRef<HTMLInputElement>(null)
  const create = (): void => {
    if (name === '') return
    changeDraft(() => draft)
    void act('', async () => {
      const key = await labelled('Key', () => keyOf(name))
      await store(
        { key, keyspace },
        draft,
        labelled('Value', () => form.bytesOf(draft)),
        changeDraft,
      )
      // Text that was typed meanwhile stays in the form, and can still be saved under this key.
      changeDraft((now) => {
        if (now?.text !== draft.text || now.name !== name)
          return now && { ...now, known: [...now.known, toBase64(form.bytesOf(draft))] }
        // The user may have left the form during a slow save.
        if (keyField.current?.isConnected) onCreated(key)
        return undefined
      })
    })
  }
  return (
    <Card title={keyspace ? 'New record' : 'New key'}>
      <label>
        Key
        <input
          ref={keyField}
          spellcheck={false}
          placeholder={keyHint}
          value={name}
          onInput={({ currentTarget: { value } }) =>
            edit((now) => ({ ...(now ?? blank), name: value, ...baseOf(null) }))
          }
        />
      </label>
      <ValueField draft={draft} onInput={(text) => edit((now) => ({ ...(now ?? blank), text }))} onSave={create} />
      {note && <p class="muted">{note}</p>}
      {isConflict(error) ? (
        <p class="notice warn" role="alert">
          This key already exists.
        </p>
      ) : (
        <Problem error={error} labels={labels} />
      )}
      <div class="row">
        <button type="button" class="primary" aria-disabled={name === ''} onClick={create}>
          Create
        </button>
        {stored && (
          <button type="button" onClick={() => edit(() => undefined)}>
            Discard
          </button>
        )}
        <span class="muted" aria-live="polite">
          {status}
        </span>
      </div>
    </Card>
  )
}

/** Whether other text may cure an error. */
function isAboutText(error: ApiError | undefined): boolean {
  return error !== undefined && !isConflict(error) && !isInDoubt(error)
}

const labels = {
  'body.operations.0.key': 'Key',
  'body.operations.0.value': 'Value',
  'body.operations.0.ttl': 'Time to live',
}

/** Writes a draft. If the outcome stays unknown, the draft remembers the value, so that a later save knows it as its own. */
function store(address: Address, draft: Draft, value: Uint8Array, change: ChangeDraft, ttl?: number): Promise<number> {
  return write(address, draft, value, ttl).catch((error: ApiError) => {
    if (isInDoubt(error)) change((now) => now && { ...now, known: [...now.known, toBase64(value)] })
    throw error
  })
}

/** Runs one action at a time, and keeps its outcome. */
function useAction() {
  const [state, setState] = useState<{ error?: ApiError; status?: string; isBusy?: boolean }>({})
  const act = async (done: string, action: () => Promise<void>): Promise<void> => {
    if (state.isBusy) return
    setState({ isBusy: true, status: 'Working…' })
    setState(
      await action().then(
        () => ({ status: done }),
        (error: ApiError) => ({ error }),
      ),
    )
  }
  return { ...state, act, clear: () => setState(({ isBusy }) => ({ isBusy })) }
}

function factsOf({ type, size, revision, expiresAt }: Entry, isPlain: boolean): Record<string, string> {
  const facts = { Size: bytes(size), Revision: integer(revision) }
  return isPlain ? { Type: type, ...facts } : { ...facts, Expires: expiresAt ? utcTime(expiresAt) : 'never' }
}

/** Bytes as the server would send them. */
function jsonOf(value: Uint8Array): JsonBytes {
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(value)
  } catch {
    return toJson(value)
  }
}

interface FieldProps {
  readonly draft: Draft
  readonly isReadOnly?: boolean
  onInput(text: string): void
  onSave(): void
}

function ValueField({ draft, isReadOnly, onInput, onSave }: FieldProps) {
  const [isExpanded, setExpanded] = useState(false)
  const isCut = !isExpanded && draft.text.length > previewCharsMax
  return (
    <>
      <label>
        {draft.isEscaped ? 'Value, with \\xNN for bytes that are not text' : 'Value'}
        <textarea
          rows={12}
          spellcheck={false}
          readOnly={isCut || isReadOnly}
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
            {isReadOnly ? 'Show all' : 'Show and edit all'}
          </button>
        </p>
      )}
    </>
  )
}

function download(value: JsonBytes): void {
  const href = URL.createObjectURL(new Blob([fromJson(value)], { type: 'application/octet-stream' }))
  Object.assign(document.createElement('a'), { href, download: 'value.bin' }).click()
  URL.revokeObjectURL(href)
}
