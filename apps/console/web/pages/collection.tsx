/** A Redis hash, list, set, sorted set or stream, page by page. */

import { useState } from 'preact/hooks'
import { api } from '../api.ts'
import { escapeBytes, type JsonBytes, toJson, unescapeBytes } from '../bytes.ts'
import { Expiry } from '../components/expiry.tsx'
import { Facts, Loaded, Pager, Table } from '../components/parts.tsx'
import { integer } from '../format.ts'
import { usePages, useQuery } from '../hooks.ts'

interface Page {
  readonly type: string
  readonly length: number
  readonly expiresAt?: number
  readonly rows: readonly (readonly JsonBytes[])[]
  readonly cursor: string | null
}

const heads: Readonly<Record<string, readonly string[]>> = {
  hash: ['Field', 'Value'],
  set: ['Member'],
  list: ['Index', 'Value'],
  zset: ['Rank', 'Member', 'Score'],
  stream: ['Id', 'Fields'],
}

export function Collection({ name }: { name: string }) {
  const pages = usePages(name)
  const [ttl, setTtl] = useState('')
  const body = { key: toJson(unescapeBytes(name)), cursor: pages.cursor }
  const query = useQuery(() => api<Page>('v1/collection', body), [body])
  return (
    <section class="card" aria-label="Key">
      <h2 class="name">{name}</h2>
      <Loaded query={query}>
        {({ type, length, expiresAt, rows, cursor }) => (
          <>
            <Facts items={{ Type: type, Elements: integer(length) }} />
            <Expiry
              keyBytes={unescapeBytes(name)}
              expiresAt={expiresAt}
              text={ttl}
              onInput={setTtl}
              onChange={query.reload}
            />
            <Table label="Elements" head={heads[type]} rows={rows.map((row) => cellsOf(type, row))} />
            <Pager pages={pages} nextCursor={cursor} />
          </>
        )}
      </Loaded>
    </section>
  )
}

function cellsOf(type: string, row: readonly JsonBytes[]) {
  const [first, ...rest] = row.map((cell) => escapeBytes(cell))
  const fields = rest.map((text, i) => (i % 2 === 0 ? `${text}=` : `${text} `)).join('')
  return [first, ...(type === 'stream' ? [fields] : rest)].map((text, i) => (
    <code key={i} class="element">
      {text}
    </code>
  ))
}
