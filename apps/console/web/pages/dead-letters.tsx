/** The dead letters of all actors or of one, with buttons that resend or drop them. It shows nothing while there are none. */

import { useState } from 'preact/hooks'
import { type ApiError, api } from '../api.ts'
import { Card, Problem, Table } from '../components/parts.tsx'
import { dateTime } from '../format.ts'
import { link, queryString, usePages, useQuery } from '../hooks.ts'
import { Allowed, onActor } from '../rights.tsx'

interface Letter {
  readonly type: string
  readonly actor: string
  readonly id: string
  readonly time: number
  readonly source: string
  readonly method: string
  readonly args: unknown[]
  readonly error: { readonly message: string; readonly stack?: string }
}

const pollMs = 2000
const argsCharsMax = 2000

export function DeadLetters({ scope }: { scope: { type?: string; id?: string } }) {
  const pages = usePages(JSON.stringify(scope))
  const path = `v1/dead-letters${queryString({ ...scope, limit: '20', cursor: pages.cursor })}`
  const query = useQuery(() => api<{ letters: Letter[]; cursor?: string }>(path), [path], pollMs)
  const [error, setError] = useState<ApiError | undefined>(undefined)
  const { letters = [], cursor } = query.data ?? {}
  const settle = ({ type, actor, id }: Letter, method: 'POST' | 'DELETE'): void => {
    if (method === 'DELETE' && !confirm(`Drop this dead letter of ${type} / ${actor}?`)) return
    const letterPath = `v1/dead-letters/${type}/${encodeURIComponent(actor)}/${id}`
    void api(method === 'POST' ? `${letterPath}/resend` : letterPath, undefined, undefined, { method })
      .then(() => setError(undefined), setError)
      .finally(query.reload)
  }
  if (letters.length === 0 && cursor === undefined && pages.number === 1) return null
  const rowOf = (letter: Letter) => [
    <time key="time">{dateTime(letter.time)}</time>,
    <a key="actor" href={link('actors', { type: letter.type, id: letter.actor })}>
      {letter.type} / {letter.actor}
    </a>,
    <details key={letter.id}>
      <summary>{letter.error.message}</summary>
      <p>
        {letter.source}:{' '}
        <code>{`${letter.method}(${JSON.stringify(letter.args).slice(1, -1).slice(0, argsCharsMax)})`}</code>
      </p>
      {letter.error.stack?.split('\n').map((frame, index) => (
        <div key={index} class="muted">
          <code>{frame}</code>
        </div>
      ))}
    </details>,
    <span key="actions" class="row">
      <Allowed to={[onActor('del', letter.type, letter.actor)]}>
        <Allowed to={[onActor('orbit.actor', letter.type, letter.actor)]}>
          <button type="button" class="small" onClick={() => settle(letter, 'POST')}>
            Resend
          </button>
        </Allowed>
        <button type="button" class="small danger" onClick={() => settle(letter, 'DELETE')}>
          Drop
        </button>
      </Allowed>
    </span>,
  ]
  const aside = (
    <span class="row">
      {pages.number > 1 && (
        <button type="button" onClick={pages.previous}>
          Previous letters
        </button>
      )}
      {cursor !== undefined && (
        <button type="button" onClick={() => pages.next(cursor)}>
          More letters
        </button>
      )}
    </span>
  )
  return (
    <Card title="Dead letters" aside={aside}>
      <Problem error={error} />
      <Table label="Dead letters" head={['Time', 'Actor', 'Error', '']} rows={letters.map(rowOf)} />
    </Card>
  )
}
