/** Unsaved text. It outlives the editor that shows it, so that no link, search or page discards it. */

import { useEffect, useState } from 'preact/hooks'
import type { Restoring } from './components/expiry.tsx'

export interface Draft {
  readonly text: string
  /** Whether the text has the escapes of bytes.ts. */
  readonly isEscaped: boolean
  /** The revision that a save requires; 0 if the key must not exist. */
  readonly revision: number
  /**
   * The values, in base64, that a save may replace at any revision: the one that the edit began with, and those of saves
   * whose replies were lost. Null stands for a missing key.
   */
  readonly known: readonly (string | null)[]
  /** Set once the user has refreshed and been shown somebody else's change. */
  readonly isRebased?: boolean
  /** Set if the text comes from a version that had an expiry. */
  readonly restoring?: Restoring
  /** The typed key, while it is new. */
  readonly name?: string
}

const drafts = new Map<string, Draft>()

/** A change gets the latest draft, which may be newer than that of the render in which a save began. */
export type ChangeDraft = (change: (draft: Draft | undefined) => Draft | undefined) => void

export function useDraft(id: string): [Draft | undefined, ChangeDraft] {
  const [, setShown] = useState(drafts.get(id))
  useEffect(() => {
    const update = (): void => setShown(drafts.get(id))
    addEventListener('draft', update)
    update()
    return () => removeEventListener('draft', update)
  }, [id])
  const change: ChangeDraft = (next) => {
    const draft = next(drafts.get(id))
    if (draft === undefined) drafts.delete(id)
    else drafts.set(id, draft)
    dispatchEvent(new Event('draft'))
  }
  return [drafts.get(id), change]
}

export function mayDiscardDrafts(action: string): boolean {
  return drafts.size === 0 || confirm(`${action}, and discard your unsaved text?`)
}

export function guardDrafts(): void {
  addEventListener('beforeunload', (event) => drafts.size > 0 && event.preventDefault())
}

export function discardDrafts(): void {
  drafts.clear()
}
