/** What the user may do, so that a page offers nothing that the server would refuse. */

import type { ComponentChildren } from 'preact'
import { useRef } from 'preact/hooks'
import { api } from './api.ts'
import type { JsonBytes } from './bytes.ts'
import { useQuery } from './hooks.ts'

/** A command of the ACL rules, on a key if one is given. */
export interface Right {
  readonly command: string
  readonly key?: JsonBytes
  readonly keyspace?: object
  readonly write?: boolean
}

/** Each is undefined until the server has answered. Where there are no users, as in `orbit actors console`, all are true. */
export function useRights(...checks: Right[]): (boolean | undefined)[] {
  const { data, error } = useQuery(() => api<{ allowed: boolean[] }>('v1/rights', { checks }), [checks])
  // The last answer stays while a changed key is checked, so that a button does not blink as the user types.
  const last = useRef<boolean[]>([])
  last.current =
    data?.allowed ?? (error?.code === 'http.no_such_route' ? checks.map(() => true) : error ? [] : last.current)
  return checks.map((_, at) => last.current[at])
}

export function Allowed({
  to,
  refusal,
  children,
}: {
  to: readonly Right[]
  refusal?: string
  children: ComponentChildren
}) {
  const rights = useRights(...to)
  if (rights.every(Boolean)) return children
  return refusal && rights.includes(false) ? <p class="notice neutral">{refusal}</p> : null
}

interface Scope {
  readonly commands: readonly string[]
  /** The beginnings of the keys that the user may read. */
  readonly prefixes: readonly string[]
}

const isPlain = (prefix: string): boolean => !/^(keyspace|actor|orders):/.test(prefix)
const within = (start: string) => (prefix: string) => prefix.startsWith(start) || start.startsWith(prefix)

/** The command and the keys that a page needs, if they are not just INFO. */
const needs: Readonly<Record<string, readonly [command?: string, reads?: (prefix: string) => boolean]>> = {
  Data: ['orbit.range', within('keyspace:')],
  Keys: ['orbit.range', isPlain],
  etcd: [undefined, isPlain],
  Actors: [undefined, within('actor:')],
  Orders: [undefined, within('orders:')],
  Clients: ['client|list'],
  Slow: ['slowlog|get'],
}

/**
 * Returns a function that names what the user lacks for a page. It is undefined while that is being asked. If the server cannot
 * say, each page finds out by itself.
 */
export function useLacking(): ((page: string) => string | undefined) | undefined {
  const { data, error } = useQuery(() => api<Scope>('v1/scope'), [])
  if (data === undefined) return error && (() => undefined)
  return (page) => {
    const [command, reads] = needs[page] ?? ['info']
    if (command && !data.commands.includes(command)) return `the command ${command}`
    return reads && !data.prefixes.some(reads) ? 'its keys' : undefined
  }
}

export function onActor(command: string, type: string, id: string): Right {
  return { command, key: `actor:${type}:${id}`, write: true }
}
