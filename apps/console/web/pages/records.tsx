/** The records of a keyspace as a table, by key or by an index. The address holds the order, the range and the page. */

import { jsonToken, type KeyspaceView, type StoredIndex } from '@orbitkv/store/stored'
import { useEffect, useState } from 'preact/hooks'
import { type ApiError, labelled } from '../api.ts'
import { toJson, visibleLine } from '../bytes.ts'
import { Empty, Filter, Loaded, Problem, Table } from '../components/parts.tsx'
import { link, type Params, useQuery } from '../hooks.ts'
import { creatingIn, loadRecords, partitionsOf, type RecordPage, readerOf } from '../keyspaces.ts'
import { Allowed } from '../rights.tsx'
import { formOf } from '../value-forms.ts'

const columnsMax = 12
const cellCharsMax = 200

export function Records({ view, params, edits }: { view: KeyspaceView; params: Params; edits: number }) {
  const { prefix = '', from = '', reverse, cursor } = params
  const index = params.index === undefined ? undefined : view.index(params.index)
  const obstacle = index ? view.progressOf(index) : params.index && 'it does not exist'
  const query = useQuery(
    async () => (obstacle ? undefined : loadRecords(view, index, params)),
    [index?.name, !obstacle, prefix, from, reverse, cursor],
    undefined,
    edits,
  )
  const href = (changed: Params): string => link('data', { ...params, cursor: undefined, ...changed })
  const isTuple = index !== undefined || /tuple$/.test(view.named.keyCodec)
  // Only after a tuple's prefix can a bound follow.
  const hasPrefix = isTuple || (view.key?.prefixEnd !== undefined && from === '')
  const hasFrom = isTuple || prefix === ''
  const partitions = partitionsOf(view)
  const hint = index ? indexHintOf(view, index) : keyHintOf(view)
  const turn = (name: string, to: string | undefined) => (
    <button type="button" aria-disabled={!to} onClick={() => to && location.assign(href({ cursor: to }))}>
      {name}
    </button>
  )
  return (
    <section class="card" aria-label="Records">
      <div class="row wrap controls">
        <label>
          Order
          <select
            value={params.index ?? ''}
            onChange={({ currentTarget: { value } }) => location.assign(href({ index: value, prefix: '', from: '' }))}
          >
            <option value="">Key</option>
            {view.stored.indexes.map((one) => (
              <option key={one.name}>{view.nameOf(one)}</option>
            ))}
          </select>
        </label>
        {hasPrefix && (
          <div>
            <span class="muted">Prefix</span>
            <Filter label="Prefix" hint={hint} value={prefix} href={(text) => href({ prefix: text })} />
          </div>
        )}
        {hasFrom && (
          <div>
            <span class="muted">From</span>
            <Filter
              label="From"
              hint={prefix ? 'next part' : hint}
              value={from}
              href={(text) => href({ from: text })}
            />
          </div>
        )}
        <a class="button" href={href({ reverse: reverse ? '' : 'true' })} title="Reverse the order">
          {reverse ? '↓ Descending' : '↑ Ascending'}
        </a>
      </div>
      <div class="row wrap">
        {turn('Previous', query.data?.previous)}
        {turn('Next', query.data?.cursor)}
        <button type="button" onClick={query.reload}>
          Reload
        </button>
        <Opener view={view} params={params} />
      </div>
      {partitions.length > 0 && (
        <p class="row wrap muted">
          You may read only:
          {partitions.map((one) => (
            <a key={one} href={href({ prefix: one, from: '' })}>
              {JSON.parse(one)}
            </a>
          ))}
        </p>
      )}
      {obstacle && <Empty>This index cannot be read: {obstacle}.</Empty>}
      {!obstacle && (
        <Loaded query={query}>
          {(page) =>
            page?.entries.length ? (
              <RecordTable view={view} index={index} page={page} params={params} />
            ) : (
              <Empty>{emptyText(params, isTuple, index !== undefined && isLocal(view, index))}</Empty>
            )
          }
        </Loaded>
      )}
    </section>
  )
}

function emptyText({ prefix, from, cursor }: Params, isTuple: boolean, isLocalIndex: boolean): string {
  const partition = isLocalIndex ? ' The keys of this index begin with the partition.' : ''
  if (prefix && isTuple)
    return `No record matches.${partition} A prefix matches whole elements; to find the start of a text, use From.`
  return prefix || from || cursor ? 'No record matches.' : 'There are no records.'
}

/** Opens a record by its key, even a deleted one, or the form for a new one. */
function Opener({ view, params }: { view: KeyspaceView; params: Params }) {
  const [error, setError] = useState<ApiError | undefined>(undefined)
  useEffect(() => setError(undefined), [params.key, params.create])
  const open = async (event: SubmitEvent): Promise<void> => {
    event.preventDefault()
    const text = new FormData(event.currentTarget as HTMLFormElement).get('key') as string
    try {
      const key = view.keyJson(await labelled('Key to open', () => readerOf(view).key(text)))
      location.assign(link('data', { ...params, key, create: undefined }))
      setError(undefined)
    } catch (failure) {
      setError(failure as ApiError)
    }
  }
  return (
    <>
      <form class="row end" onSubmit={open} onInput={() => setError(undefined)}>
        <input name="key" aria-label="Key to open" placeholder="Key to open" size={9} required spellcheck={false} />
        <button type="submit">Open</button>
        {view.ownCode === undefined && (
          <Allowed to={creatingIn(view)}>
            <a class="button" href={link('data', { ...params, key: undefined, create: 'true' })}>
              New record
            </a>
          </Allowed>
        )}
      </form>
      <Problem error={error} />
    </>
  )
}

function RecordTable({
  view,
  index,
  page,
  params,
}: {
  view: KeyspaceView
  index?: StoredIndex
  page: RecordPage
  params: Params
}) {
  const form = formOf(view)
  const objects = page.entries.map(({ value }) => (view.holdsJson ? objectOf(view.valueJson(value)) : undefined))
  const leading = index?.fields?.map((path) => path.split('.')[0]) ?? []
  const found = objects.flatMap((object) => [...(object?.keys() ?? [])])
  const names = [...new Set([...leading, ...found])]
  const hidden = names.splice(columnsMax)
  const hasValues = objects.includes(undefined)
  const rows = page.entries.map(({ key, value }, at) => {
    const json = view.keyJson(key)
    const object = objects[at]
    return [
      <a key="key" href={link('data', { ...params, key: json, create: undefined })} aria-current={json === params.key}>
        <Cell text={view.keyText(key) || '""'} />
      </a>,
      ...names.map((name) => object?.has(name) && <Cell key={name} text={textOf(object.get(name)!)} />),
      ...(hasValues ? [!object && <Cell key="value" text={form.summaryOf(toJson(value))} />] : []),
    ]
  })
  return (
    <>
      <Table
        label="Records"
        head={['Key', ...names.map((name) => name || '""'), ...(hasValues ? ['Value'] : [])]}
        rows={rows}
      />
      {hidden.length > 0 && (
        <p class="muted">
          Open a record to see the fields that this table hides: {visibleLine(hidden.join(', ').slice(0, cellCharsMax))}
        </p>
      )}
    </>
  )
}

function Cell({ text }: { text: string }) {
  const shown = visibleLine(text.slice(0, cellCharsMax))
  return (
    <code class="cell" title={shown}>
      {shown}
    </code>
  )
}

/** The JSON of each member of a readable value, if it is a plain object. Parsing it would round long numbers. */
function objectOf(json: string): Map<string, string> | undefined {
  const members = json[0] === '{' ? membersOf(json) : []
  const isTagged = members.length === 1 && members[0][0][0] === '$'
  return members.length === 0 || isTagged ? undefined : new Map(members)
}

function membersOf(object: string): [name: string, json: string][] {
  const members: string[][] = [[]]
  let depth = 0
  for (const token of object.match(jsonToken)!.slice(1, -1)) {
    if (token === ',' && depth === 0) members.push([])
    else members.at(-1)!.push(token)
    if (token === '{' || token === '[') depth++
    if (token === '}' || token === ']') depth--
  }
  return members.flatMap(([name, _colon, ...tokens]) => (name ? [[JSON.parse(name), tokens.join('')]] : []))
}

function textOf(json: string): string {
  if (json[0] === '"') return JSON.parse(json)
  const [[tag, inner] = ['', ''], other] = json.startsWith('{"$') ? membersOf(json) : []
  if (other !== undefined) return json
  return ['$date', '$bigint', '$number', '$set', '$map'].includes(tag) ? textOf(inner) : json
}

export function keyHintOf({ named: { keyCodec } }: KeyspaceView): string {
  return /tuple$/.test(keyCodec)
    ? '["acme", 7]'
    : /^(utf8|bytes)$/.test(keyCodec)
      ? 'text'
      : /\d/.test(keyCodec)
        ? 'a number'
        : ''
}

function isLocal(view: KeyspaceView, index: StoredIndex): boolean {
  return view.named.keyCodec.startsWith('partitioned') && !view.traitsOf(index).includes('global')
}

function indexHintOf(view: KeyspaceView, index: StoredIndex): string {
  const parts = [...(isLocal(view, index) ? ['partition'] : []), ...(index.fields ?? ['index key'])]
  return parts.length > 1 ? `[${parts.join(', ')}]` : parts[0]
}
