/** Loading and polling, paging, and the state that lives in the address bar. */

import { useEffect, useState } from 'preact/hooks'
import type { ApiError } from './api.ts'

export interface Query<Data> {
  /** The latest result for these dependencies. It stays when a later attempt fails. */
  readonly data?: Data
  readonly error?: ApiError
  reload(): void
  /** Shows a result that is known from elsewhere. */
  show(data: Data): void
}

const retryMs = 2000

/**
 * Loads when a dependency changes, and polls with one request at a time while the tab is visible. A new `version`
 * loads again, and keeps the former result meanwhile. A load that the server could not answer is repeated.
 */
export function useQuery<Data>(
  load: () => Promise<Data>,
  dependencies: unknown[],
  pollMs?: number,
  version = 0,
): Query<Data> {
  const id = JSON.stringify(dependencies)
  const [state, setState] = useState<{ id?: string; data?: Data; error?: ApiError }>({})
  const [attempt, setAttempt] = useState(0)
  const reload = (): void => setAttempt((before) => before + 1)
  useEffect(() => {
    let isCurrent = true
    let timer: number | undefined
    const schedule = (): void => {
      timer = window.setTimeout(() => (document.hidden ? schedule() : void run()), pollMs ?? retryMs)
    }
    const run = async (): Promise<void> => {
      const result = await load().then(
        (data) => ({ data, error: undefined }),
        (error: ApiError) => ({ error }),
      )
      if (!isCurrent) return
      setState((before) => ({ ...(before.id === id && before), id, ...result }))
      // Stop polling: a missing right or route will not appear, and each refusal adds an entry to ACL LOG.
      const status = result.error?.status ?? 200
      if (pollMs === undefined ? status === 0 || status === 503 : ![401, 403, 404].includes(status)) schedule()
    }
    void run()
    addEventListener('signin', reload)
    return () => {
      isCurrent = false
      clearTimeout(timer)
      removeEventListener('signin', reload)
    }
  }, [id, attempt, version])
  return { ...(state.id === id && state), reload, show: (data) => setState({ id, data }) }
}

export interface Pages {
  readonly number: number
  readonly cursor: string | undefined
  next(cursor: string): void
  previous(): void
}

/** Returns to the first page when `filter` changes. */
export function usePages(filter: string): Pages {
  const [state, setState] = useState({ filter, cursors: [] as string[] })
  const cursors = state.filter === filter ? state.cursors : []
  return {
    number: cursors.length + 1,
    cursor: cursors.at(-1),
    next: (cursor) => setState({ filter, cursors: [...cursors, cursor] }),
    previous: () => setState({ filter, cursors: cursors.slice(0, -1) }),
  }
}

export type Params = Readonly<Record<string, string | undefined>>

/** Reads `#/page?name=value`. */
export function useLocation(): { page: string; params: Params } {
  const [, setHash] = useState(location.hash)
  useEffect(() => {
    const update = (): void => setHash(location.hash)
    addEventListener('hashchange', update)
    return () => removeEventListener('hashchange', update)
  }, [])
  const [page, search] = location.hash.slice(2).split('?')
  return { page, params: Object.fromEntries(new URLSearchParams(search)) }
}

export function link(page: string, params: Params = {}): string {
  return `#/${page}${queryString(params)}`
}

/** Leaves out empty values. */
export function queryString(params: Params): string {
  const search = new URLSearchParams(Object.entries(params).filter(([, value]) => value) as string[][])
  return search.size === 0 ? '' : `?${search}`
}
