/** Shows when a key expires, and changes that without touching its value. */

import { useState } from 'preact/hooks'
import { type ApiError, api, mistake } from '../api.ts'
import { toJson } from '../bytes.ts'
import { utcTime } from '../format.ts'
import { useRights } from '../rights.tsx'
import { Problem } from './parts.tsx'

const unitMs: Readonly<Record<string, number>> = { s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 }

interface Props {
  readonly keyBytes: Uint8Array
  readonly expiresAt?: number
  /** The typed time to live, which a save of the value applies too. */
  readonly text: string
  onInput(text: string): void
  onChange(): void
}

export function ttlOf(text: string): number {
  const [, amount, unit] = /^\s*([1-9]\d{0,8})\s*([smhd])\s*$/.exec(text) ?? []
  if (amount === undefined) throw mistake('Time to live is a whole number followed by s, m, h or d, such as 15m.')
  return Number(amount) * unitMs[unit]
}

export function Expiry({ keyBytes, expiresAt, text, onInput, onChange }: Props) {
  const [error, setError] = useState<ApiError | undefined>(undefined)
  const key = toJson(keyBytes)
  const [maySet, mayRemove] = useRights(
    { command: 'pexpire', key, write: true },
    { command: 'persist', key, write: true },
  )
  const send = async (isRemoval: boolean): Promise<void> => {
    await api('v1/expiry', { key, ttl: isRemoval ? null : ttlOf(text) })
    onInput('')
    setError(undefined)
    onChange()
  }
  const submit = (event: Event): void => {
    event.preventDefault()
    send(false).catch(setError)
  }
  return (
    <>
      <form class="row expiry" onSubmit={submit} onInput={() => setError(undefined)}>
        <span>{expiresAt ? `Expires ${utcTime(expiresAt)}` : 'Never expires'}</span>
        {maySet && (
          <>
            <input
              aria-label="Time to live"
              placeholder="30s, 15m, 2h or 7d"
              value={text}
              onInput={(event) => onInput(event.currentTarget.value)}
            />
            <button type="submit">Set expiry</button>
          </>
        )}
        {expiresAt !== undefined && mayRemove && (
          <button type="button" onClick={() => send(true).catch(setError)}>
            Remove expiry
          </button>
        )}
      </form>
      <Problem error={error} labels={{ 'body.ttl': 'Time to live, in milliseconds,' }} />
    </>
  )
}

/** What becomes of the expiry of a version that is being restored. */
export interface Restoring {
  readonly expiresAt: number
  readonly choice?: 'same' | 'never' | 'new'
  readonly text?: string
}

/** Throws if the user has not chosen. */
export function restoredTtl({ expiresAt, choice, text = '' }: Restoring): number | undefined {
  if (choice === 'never') return undefined
  if (choice === 'new') return ttlOf(text)
  if (choice === 'same' && expiresAt > Date.now()) return expiresAt - Date.now()
  throw mistake('This version had an expiry. Choose when the restored one expires.')
}

export function RestoredExpiry({ restoring, onChange }: { restoring: Restoring; onChange(changed: Restoring): void }) {
  const { expiresAt, choice = '', text } = restoring
  return (
    <div class="row wrap controls">
      <label>
        This version had an expiry, at {utcTime(expiresAt)}
        <select
          value={choice}
          onChange={({ currentTarget: { value } }) => onChange({ ...restoring, choice: value as never })}
        >
          <option value="">Choose…</option>
          {expiresAt > Date.now() && <option value="same">Expire at that time</option>}
          <option value="new">Expire after…</option>
          <option value="never">Never expire</option>
        </select>
      </label>
      {choice === 'new' && (
        <input
          aria-label="New time to live"
          placeholder="30s, 15m, 2h or 7d"
          value={text}
          onInput={({ currentTarget: { value } }) => onChange({ ...restoring, text: value })}
        />
      )}
    </div>
  )
}
