/** The small components that pages are made of. */

import type { ComponentChildren, InputHTMLAttributes } from 'preact'
import { useLayoutEffect, useRef } from 'preact/hooks'
import type { ApiError } from '../api.ts'
import type { Pages, Query } from '../hooks.ts'

type Children = { readonly children?: ComponentChildren }

const tones: Readonly<Record<string, readonly string[]>> = {
  good: ['healthy', 'up', 'in-sync', 'active', 'current', 'standby', 'done'],
  warn: ['moving', 'degraded', 'under-replicated', 'forming', 'draining', 'catching-up', 'snapshot'],
  bad: ['unavailable', 'down', 'unreachable', 'unknown', 'stale', 'failed', 'failing'],
}

export function toneOf(state: string): string {
  return Object.keys(tones).find((tone) => tones[tone].includes(state)) ?? 'neutral'
}

export function Badge({ state }: { state: string }) {
  return <span class={`badge ${toneOf(state)}`}>{state}</span>
}

export function Card({ title, aside, children }: Children & { title: string; aside?: ComponentChildren }) {
  return (
    <section class="card">
      <header>
        <h2>{title}</h2>
        {aside}
      </header>
      {children}
    </section>
  )
}

export function Stats({ items }: { items: Readonly<Record<string, ComponentChildren>> }) {
  return (
    <dl class="stats">
      {Object.entries(items).map(([label, value]) => (
        <div class="card" key={label}>
          <dt>{label}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  )
}

export function Facts({ items }: { items: Readonly<Record<string, ComponentChildren>> }) {
  return (
    <dl class="facts">
      {Object.entries(items).map(([label, value]) => (
        <div key={label}>
          <dt>{label}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  )
}

interface TableProps {
  readonly label: string
  readonly head?: readonly string[]
  readonly rows: readonly (readonly ComponentChildren[])[]
  /** The indexes of the numeric columns, which are right-aligned. */
  readonly right?: readonly number[]
}

export function Table({ label, head, rows, right = [] }: TableProps) {
  const align = (column: number) => (right.includes(column) ? 'right' : undefined)
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll a wide table
    <div class="scroll" tabIndex={0}>
      <table aria-label={label}>
        {head && (
          <thead>
            <tr>
              {head.map((title, i) =>
                title === '' ? (
                  <td key={i} />
                ) : (
                  <th key={i} class={align(i)}>
                    {title}
                  </th>
                ),
              )}
            </tr>
          </thead>
        )}
        <tbody>
          {rows.map((cells, row) => (
            <tr key={row}>
              {cells.map((cell, i) => (
                <td key={i} class={align(i)}>
                  {cell}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  )
}

export function Empty({ children }: Children) {
  return <p class="empty">{children}</p>
}

/** A user's text on one line of a table. */
export function Clipped({ text }: { text: string }) {
  return (
    <code class="clip" title={text}>
      {text}
    </code>
  )
}

/** Warns that a result is incomplete. */
export function LeftOut({ what, names }: { what: 'nodes' | 'shards'; names: readonly (string | number)[] }) {
  if (names.length === 0) return null
  return <p class="notice warn">{`These ${what} did not answer, and are left out: ${names.join(', ')}.`}</p>
}

/** `labels` has the form's names for the fields of the request. */
export function Problem({
  error,
  labels = {},
  children,
}: Children & { error: ApiError | undefined; labels?: Readonly<Record<string, string>> }) {
  if (error === undefined) return null
  const message = error.message.replace(/\b\w+(\.\w+)+/g, (field) => labels[field] ?? field)
  if (error.code === 'mistake' || message !== error.message)
    return (
      <p class="notice warn" role="alert">
        {message.replace(/^invalid request: /, '')}
      </p>
    )
  const titles: Record<number, string> = {
    0: 'No connection',
    401: 'Not signed in',
    403: 'Not permitted',
    409: 'Refused',
    429: 'Too many requests',
  }
  return (
    <div class="notice bad" role="alert">
      <strong>{titles[error.status] ?? 'Request failed'}</strong> {error.message}{' '}
      {error.status > 0 && <code>{error.code}</code>} {children}
    </div>
  )
}

/** Shows a query's error and its latest data. `absent` replaces both if the server lacks the feature. */
export function Loaded<Data>({
  query,
  absent,
  children,
}: {
  query: Query<Data>
  absent?: ComponentChildren
  children: (data: Data) => ComponentChildren
}) {
  if (absent !== undefined && query.error?.code === 'http.no_such_route') return <Empty>{absent}</Empty>
  return (
    <>
      <Problem error={query.error} />
      {query.data === undefined ? query.error === undefined && <Empty>Loading…</Empty> : children(query.data)}
    </>
  )
}

export function Tabs({
  label,
  names,
  current,
  href,
}: {
  label: string
  names: readonly string[]
  current: string
  href: (name: string) => string
}) {
  return (
    <nav class="tabs" aria-label={label}>
      {names.map((name) => (
        <a key={name} href={href(name)} aria-current={name === current}>
          {name}
        </a>
      ))}
    </nav>
  )
}

interface ListProps {
  readonly items: readonly { readonly name: string; readonly href: string; readonly note: string }[] | undefined
  readonly current: string | undefined
  readonly pages: Pages
  readonly nextCursor: string | null | undefined
  readonly empty: string
}

/** A page of links. It is one tab stop, and the arrow keys move within it. */
export function PagedList({ items, current, pages, nextCursor, empty }: ListProps) {
  const tabStop = Math.max(0, items?.findIndex(({ name }) => name === current) ?? 0)
  const move = (event: KeyboardEvent): void => {
    const item = (event.target as HTMLElement).closest('li')
    const other = { ArrowDown: item?.nextElementSibling, ArrowUp: item?.previousElementSibling }[
      event.key
    ]?.querySelector('a')
    if (!other) return
    event.preventDefault()
    other.focus()
    location.replace(other.href)
  }
  return (
    <>
      <div class="list" key={pages.number}>
        {items?.length === 0 && <Empty>{empty}</Empty>}
        <ul>
          {items?.map(({ name, href, note }, i) => (
            <li key={name}>
              <a
                href={href}
                title={name}
                aria-current={name === current}
                tabIndex={i === tabStop ? 0 : -1}
                onKeyDown={move}
              >
                <code>{name}</code> <span class="muted">{note}</span>
              </a>
            </li>
          ))}
        </ul>
      </div>
      <Pager pages={pages} nextCursor={nextCursor} />
    </>
  )
}

export function Pager({ pages, nextCursor }: Pick<ListProps, 'pages' | 'nextCursor'>) {
  return (
    <div class="row spread">
      <button type="button" aria-disabled={pages.number === 1} onClick={pages.previous}>
        Previous
      </button>
      <span class="muted">Page {pages.number}</span>
      <button type="button" aria-disabled={!nextCursor} onClick={() => nextCursor && pages.next(nextCursor)}>
        Next
      </button>
    </div>
  )
}

export function Filter({
  label,
  hint = label,
  value,
  href,
}: {
  label: string
  hint?: string
  value: string
  href: (value: string) => string
}) {
  return (
    <AddressInput type="search" aria-label={label} placeholder={hint} spellcheck={false} text={value} href={href} />
  )
}

/**
 * A field whose text lives in the address. A render between a keystroke and its `hashchange` still has the former text, so the
 * field is written only when the address has changed to another text than its own.
 */
export function AddressInput({
  text,
  href,
  ...rest
}: InputHTMLAttributes & { text: string; href(text: string): string }) {
  const input = useRef<HTMLInputElement>(null)
  useLayoutEffect(() => {
    if (input.current!.value !== text) input.current!.value = text
  }, [text])
  return (
    <input {...(rest as object)} ref={input} onInput={(event) => location.replace(href(event.currentTarget.value))} />
  )
}

/** Ratios from 0 to 1. */
export function Bar({ parts }: { parts: readonly { readonly ratio: number; readonly color: string }[] }) {
  return (
    <span class="bar">
      {parts.map(
        ({ ratio, color }) =>
          ratio > 0 && <i key={color} style={{ width: `${100 * Math.min(1, ratio)}%`, background: color }} />,
      )}
    </span>
  )
}
