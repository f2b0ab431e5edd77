/** The typed keyspaces: their codecs, indexes and sizes, and the editor of a record. */

import type { KeyspaceView } from '@orbitkv/store/stored'
import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import { type ApiError, labelled } from '../api.ts'
import { visibleLine } from '../bytes.ts'
import { palette } from '../components/chart.tsx'
import { Creator, Editor, type Space } from '../components/editor.tsx'
import { Badge, Bar, Card, Empty, Facts, Loaded, Problem, Stats, Table } from '../components/parts.tsx'
import { bytes, integer, sum } from '../format.ts'
import { link, type Params } from '../hooks.ts'
import { creatingIn, readerOf, recordsIn, useKeyspaces } from '../keyspaces.ts'
import { Allowed } from '../rights.tsx'
import { formOf } from '../value-forms.ts'
import { keyHintOf, Records } from './records.tsx'

export function Data({ params }: { params: Params }) {
  const query = useKeyspaces(params.keyspace)
  if (params.keyspace === undefined) return <Loaded query={query}>{(views) => <KeyspaceList views={views} />}</Loaded>
  return (
    <Loaded query={query}>
      {([view]) =>
        view ? (
          <Keyspace key={params.keyspace} view={view} params={params} />
        ) : (
          <Empty>There is no such keyspace.</Empty>
        )
      }
    </Loaded>
  )
}

function KeyspaceList({ views }: { views: readonly KeyspaceView[] }) {
  if (views.length === 0)
    return (
      <Empty>
        There are no keyspaces that you may read. A program creates one with <code>db.keyspace(name)</code>.
      </Empty>
    )
  // The user of a partition is told no sizes.
  const isCounted = views.every(({ stored }) => stored.records !== undefined)
  const rows = views.map((view) => {
    const { name, records, bytes: size, keyCodec, indexes } = view.stored
    return [
      <a key="name" href={link('data', { keyspace: name })}>
        {visibleLine(name)}
      </a>,
      ...[integer(records), bytes(size), keyCodec, view.valueCodec],
      indexes.map((index) => view.nameOf(index) + (index.isBuilt ? '' : ` (${view.progressOf(index)})`)).join(', '),
      view.ownCode && <Badge state="read-only" />,
    ]
  })
  return (
    <>
      <Stats
        items={{
          Keyspaces: integer(views.length),
          'Records in keyspaces': integer(isCounted ? recordsIn(views) : undefined),
          'Estimated size': bytes(isCounted ? sum(views.map(({ stored }) => stored.bytes)) : undefined),
        }}
      />
      <Card title="Keyspaces">
        <Table
          label="Keyspaces"
          head={['Name', 'Records', 'Size', 'Key codec', 'Value codec', 'Indexes', '']}
          rows={rows}
          right={[1, 2]}
        />
      </Card>
    </>
  )
}

function Keyspace({ view, params }: { view: KeyspaceView; params: Params }) {
  const { name, records, bytes: size, keyCodec, indexes } = view.stored
  const [edits, setEdits] = useState(0)
  const isOpen = params.key !== undefined || params.create !== undefined
  const rows = indexes.map((index) => [
    view.nameOf(index),
    index.fields?.join(', ') ?? 'a function of the application',
    view.traitsOf(index).join(', '),
    <>
      {view.progressOf(index) ?? 'ready'}
      {!index.isBuilt && index.fields && <Bar parts={[{ ratio: (index.scanned ?? 0) / records, color: palette[0] }]} />}
    </>,
  ])
  return (
    <>
      <section class="card" aria-label="Keyspace">
        <header>
          <h2 class="name">{visibleLine(name)}</h2>
          <a href={link('data')}>All keyspaces</a>
        </header>
        <div class="columns">
          <Facts
            items={{
              Records: integer(records),
              'Estimated size': bytes(size),
              'Key codec': keyCodec,
              'Value codec': view.valueCodec,
            }}
          />
          {rows.length > 0 && <Table label="Indexes" head={['Index', 'Fields', 'Options', 'State']} rows={rows} />}
        </div>
      </section>
      <div class={isOpen ? 'split even' : 'stack'}>
        <Records view={view} params={params} edits={edits} />
        {isOpen && (
          <Record key={params.key} view={view} params={params} onChange={() => setEdits((count) => count + 1)} />
        )}
      </div>
    </>
  )
}

function Record({ view, params, onChange }: { view: KeyspaceView; params: Params; onChange(): void }) {
  const panel = useRef<HTMLDivElement>(null)
  useLayoutEffect(() => panel.current?.scrollIntoView({ block: 'nearest' }), [])
  const tags = ' Write a Date as {"$date": "2027-01-05T10:00:00Z"} and a bigint as {"$bigint": "7"}.'
  const space: Space = {
    keyspace: view.named,
    form: formOf(view),
    note: `The application's schema does not check an edit. Unique indexes do.${view.valueCodec === 'structured' ? tags : ''}`,
    readOnly: view.ownCode && `Only the application can write this keyspace, because only it has ${view.ownCode}.`,
  }
  const closed = { ...params, key: undefined, create: undefined }
  const open = (key: Uint8Array): void => {
    location.hash = link('data', { ...closed, key: view.keyJson(key) })
    onChange()
  }
  const content = () => {
    if (params.key === undefined) {
      if (space.readOnly) return <p class="notice neutral">{space.readOnly}</p>
      const initial = { text: view.holdsJson ? '{}' : '' }
      return (
        <Allowed to={creatingIn(view)} refusal="You have no right to create a record here.">
          <Creator
            space={space}
            initial={initial}
            keyHint={keyHintOf(view)}
            keyOf={(text) => readerOf(view).key(text)}
            onCreated={open}
          />
        </Allowed>
      )
    }
    try {
      const key = labelled('Key', () => view.keyFromJson(params.key!))
      const aside = <a href={link('data', closed)}>Close</a>
      const name = visibleLine(view.keyText(key)) || '""'
      return <Editor space={space} name={name} keyBytes={key} aside={aside} onChange={onChange} />
    } catch (error) {
      return <Problem error={error as ApiError} />
    }
  }
  return (
    <div class="stack" ref={panel}>
      {content()}
    </div>
  )
}
