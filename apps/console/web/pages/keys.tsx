/** The key browser. Keys appear in the address bar and in fields with the escapes of bytes.ts. */

import { api } from '../api.ts'
import { escapeBytes, percentEncode, toJson, unescapeBytes } from '../bytes.ts'
import { Creator, Editor } from '../components/editor.tsx'
import { Empty, Filter, PagedList, Problem } from '../components/parts.tsx'
import type { Entry } from '../entries.ts'
import { bytes, integer } from '../format.ts'
import { link, type Params, usePages, useQuery } from '../hooks.ts'
import { useRecordCount } from '../keyspaces.ts'
import { Allowed } from '../rights.tsx'
import { plainForm } from '../value-forms.ts'
import { Collection } from './collection.tsx'

const pageKeys = 100
/** A search stops after this many requests without a match, and goes on with Next. */
const emptyPagesMax = 20
const wildcard = /[*?[]/
const space = { form: plainForm }

export function Keys({ params: { prefix = '', key, create } }: { params: Params }) {
  const pages = usePages(prefix)
  const page = useQuery(() => findKeys(prefix, pages.cursor), [prefix, pages.cursor])
  const items = page.data?.entries.map((entry) => {
    const name = escapeBytes(entry.key)
    return {
      name,
      href: link('keys', { prefix, key: name }),
      note: entry.type === 'string' ? bytes(entry.size) : entry.type,
    }
  })
  const toCreate = [{ command: 'set', key: toJson(unescapeBytes(prefix)), write: true }]
  const open = (created: Uint8Array): void => {
    location.hash = link('keys', { prefix, key: escapeBytes(created) })
    page.reload()
  }
  return (
    <div class="split">
      <section class="card browser" aria-label="Key list">
        <div class="row">
          <Filter
            label="Key prefix or pattern"
            value={prefix}
            href={(text) => link('keys', { prefix: text, key, create })}
          />
          {prefix !== '' && !wildcard.test(prefix) && (
            <a class="button" href={link('keys', { prefix, key: prefix })} title="Open this key, even if it is deleted">
              Open
            </a>
          )}
          <Allowed to={toCreate}>
            <a class="button" href={link('keys', { prefix, create: 'true' })}>
              New key
            </a>
          </Allowed>
        </div>
        <Problem error={page.error} labels={{ 'query.prefix': 'The prefix', 'query.match': 'The pattern' }} />
        <RecordsNote />
        <PagedList
          items={items}
          current={key}
          pages={pages}
          nextCursor={page.data?.cursor}
          empty={
            prefix === ''
              ? 'There are no plain keys.'
              : page.data?.cursor
                ? 'No match so far. Next searches on.'
                : 'No key matches.'
          }
        />
      </section>
      <div class="stack">
        {create !== undefined && (
          <Allowed to={toCreate} refusal="You have no right to create a key with this prefix.">
            <Creator space={space} initial={{ name: prefix, text: '' }} keyOf={unescapeBytes} onCreated={open} />
          </Allowed>
        )}
        {key !== undefined && (
          <Editor
            key={key}
            space={space}
            name={key}
            keyBytes={unescapeBytes(key)}
            collection={<Collection name={key} />}
            onChange={page.reload}
          />
        )}
        {create === undefined && key === undefined && (
          <Empty>
            Select a key. <kbd>↑</kbd> and <kbd>↓</kbd> move through the list.
          </Empty>
        )}
      </div>
    </div>
  )
}

function RecordsNote() {
  const records = useRecordCount()
  if (!records) return null
  return (
    <p class="muted">
      <a href={link('data')}>Records in keyspaces: {integer(records)}</a>
    </p>
  )
}

/** Text with `*`, `?` or `[` is a pattern. Written as `\xNN`, these stand for themselves. */
async function findKeys(text: string, from: string | undefined): Promise<{ entries: Entry[]; cursor: string | null }> {
  const encode = (part: string): string => percentEncode(unescapeBytes(part))
  const [prefix] = text.split(wildcard)
  const pattern = text.replace(/\\(x(2a|3f|5b|5c)|\\)/gi, '\\\\$&')
  const filter = `${prefix && `&prefix=${encode(prefix)}`}${prefix === text ? '' : `&match=${encode(pattern)}`}`
  for (let count = 1, cursor = from; ; count++) {
    const path = `v1/kv?keysOnly&limit=${pageKeys}${filter}${cursor ? `&cursor=${cursor}` : ''}`
    const page = await api<{ entries: Entry[]; cursor: string | null }>(path)
    if (page.entries.length > 0 || page.cursor === null || count === emptyPagesMax) return page
    cursor = page.cursor
  }
}
