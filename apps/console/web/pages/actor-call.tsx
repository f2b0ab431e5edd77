/** A form that calls a method of an actor. */

import { useState } from 'preact/hooks'
import { type ApiError, api, mistake } from '../api.ts'
import { Card, Problem } from '../components/parts.tsx'
import { onActor, useRights } from '../rights.tsx'

/** The default deadline of a call, in the mailbox and in its method. */
const callMsMax = 60_000
const resultCharsMax = 20_000

interface Props {
  readonly type: string
  readonly methods: readonly string[]
  /** The id of the selected actor. Another can be typed in, since a call creates its actor. */
  readonly id: string
  onCalled(id: string): void
}

/** An outcome belongs to one actor, and is shown only while that one is selected. */
interface Outcome {
  readonly selected?: string
  readonly result?: string
  readonly error?: ApiError
}

export function ActorCall({ type, methods, id: selected, onCalled }: Props) {
  const [latest, setOutcome] = useState<Outcome>({})
  const [isBusy, setBusy] = useState(false)
  const [mayCall] = useRights(selected ? onActor('orbit.actor', type, selected) : { command: 'orbit.actor' })
  const outcome = latest.selected === selected ? latest : {}
  const submit = (event: SubmitEvent): void => {
    event.preventDefault()
    const form = new FormData(event.currentTarget as HTMLFormElement)
    const { id, method, args: text, credentials } = Object.fromEntries(form) as Record<string, string>
    const args = parseArguments(text)
    if (args === undefined)
      setOutcome({ selected, error: mistake('Arguments are JSON values separated by commas, such as "tea", 2.') })
    if (args === undefined || isBusy) return
    const headers: Record<string, string> =
      credentials === '' ? {} : { 'orbit-credentials': encodeURIComponent(credentials) }
    const { hash } = location
    setOutcome({})
    setBusy(true)
    api<{ result?: unknown }>(
      `v1/actors/${[type, id, method].map(encodeURIComponent).join('/')}`,
      { args },
      callMsMax,
      { headers },
    )
      .then(({ result }) => {
        setOutcome({
          selected: id,
          result: JSON.stringify(result, undefined, 2)?.slice(0, resultCharsMax) ?? 'undefined',
        })
        // The user may have gone elsewhere during a slow call.
        if (location.hash === hash && id !== selected) onCalled(id)
      })
      .catch((error: ApiError) => setOutcome({ selected, error }))
      .finally(() => setBusy(false))
  }
  if (!mayCall) return null
  return (
    <Card title="Call a method">
      <form class="stack" onSubmit={submit}>
        <div class="row wrap">
          <label>
            Actor id <input name="id" key={selected} defaultValue={selected} required spellcheck={false} />
          </label>
          <label>
            Method
            <select name="method">
              {methods.map((name) => (
                <option key={name}>{name}</option>
              ))}
            </select>
          </label>
          <label>
            Credentials, if needed <input name="credentials" type="password" autocomplete="off" />
          </label>
        </div>
        <label>
          Arguments <input name="args" placeholder='"tea", 2' spellcheck={false} autocomplete="off" />
        </label>
        <div class="row">
          <button type="submit" class="primary" aria-disabled={isBusy}>
            {isBusy ? 'Calling…' : 'Call'}
          </button>
        </div>
      </form>
      <Problem error={outcome.error} labels={{ 'body.args': 'Arguments' }} />
      {outcome.result !== undefined && (
        <label>
          Result <textarea readOnly rows={Math.min(12, outcome.result.split('\n').length)} value={outcome.result} />
        </label>
      )}
    </Card>
  )
}

function parseArguments(text: string): unknown[] | undefined {
  try {
    return JSON.parse(`[${text}]`)
  } catch {
    return undefined
  }
}
