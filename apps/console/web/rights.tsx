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

/** Each is undefined until the server has answered. If it cannot, as in `orbit actors console`, the action itself decides. */
export function useRights(...checks: Right[]): (boolean | undefined)[] {
  const { data, error } = useQuery(() => api<{ allowed: boolean[] }>('v1/rights', { checks }), [checks])
  // The last answer stays while a changed key is checked, so that a button does not blink as the user types.
  const last = useRef<boolean[]>([])
  last.current = data?.allowed ?? (error ? checks.map(() => true) : last.current)
  return checks.map((_, at) => last.current[at])
}

export function Allowed({ to, children }: { to: readonly Right[]; children: ComponentChildren }) {
  return useRights(...to).every(Boolean) ? children : null
}

export function onActor(command: string, type: string, id: string): Right {
  return { command, key: `actor:${type}:${id}`, write: true }
}
