/** The key browser. Keys appear in the address bar and in fields with the escapes of bytes.ts. */

import { api } from '../api.ts'
import { escapeBytes, percentEncode, unescapeBytes } from '../bytes.ts'
import { Empty, Filter, PagedList, Problem } from '../components/parts.tsx'
import { bytes } from '../format.ts'
import { link, type Params, usePages, useQuery } from '../hooks.ts'
import { type Entry, KeyDetail, NewKey } from './key-detail.tsx'

const pageKeys = 100

export function Keys({ params: { prefix = '', key, create } }: { params: Params }) {
  const pages = usePages(prefix)
  const filter = prefix === '' ? '' : `&prefix=${percentEncode(unescapeBytes(prefix))}`
  const path = `v1/kv?keysOnly&limit=${pageKeys}${filter}${pages.cursor ? `&cursor=${pages.cursor}` : ''}`
  const page = useQuery(() => api<{ entries: Entry[]; cursor: string | null }>(path), [path])
  const items = page.data?.entries.map((entry) => {
    const name = escapeBytes(entry.key)
    return {
      name,
      href: link('keys', { prefix, key: name }),
      note: entry.type === 'string' ? bytes(entry.size) : entry.type,
    }
  })
  const open = (name?: string): void => {
    location.hash = link('keys', { prefix, key: name })
    page.reload()
  }
  return (
    <div class="split">
      <section class="card browser" aria-label="Key list">
        <div class="row">
          <Filter label="Key prefix" value={prefix} href={(text) => link('keys', { prefix: text, key })} />
          <a class="button" href={link('keys', { prefix, create: 'true' })}>
            New key
          </a>
        </div>
        <Problem error={page.error} />
        <PagedList
          items={items}
          current={key}
          pages={pages}
          nextCursor={page.data?.cursor}
          empty={prefix === '' ? 'There are no keys yet.' : 'No key has this prefix.'}
        />
      </section>
      <div class="stack">
        {create !== undefined && <NewKey prefix={prefix} onCreated={open} />}
        {key !== undefined && <KeyDetail key={key} name={key} onChange={page.reload} />}
        {create === undefined && key === undefined && (
          <Empty>
            Select a key. <kbd>↑</kbd> and <kbd>↓</kbd> move through the list.
          </Empty>
        )}
      </div>
    </div>
  )
}
