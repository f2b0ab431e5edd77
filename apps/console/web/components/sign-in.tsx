/** Asks for credentials in a dialog, so that the page behind it keeps any unsaved edit. */

import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import { type ApiError, session } from '../api.ts'
import { Problem } from './parts.tsx'

export function SignIn({ onClose }: { onClose(): void }) {
  const dialog = useRef<HTMLDialogElement>(null)
  const [error, setError] = useState<ApiError | undefined>(undefined)
  useLayoutEffect(() => dialog.current?.showModal(), [])
  const submit = (event: SubmitEvent): void => {
    event.preventDefault()
    const form = new FormData(event.currentTarget as HTMLFormElement)
    session.signIn(String(form.get('user')), String(form.get('password'))).then(() => {
      dispatchEvent(new Event('signin'))
      dialog.current?.close()
    }, setError)
  }
  return (
    <dialog ref={dialog} class="card" aria-labelledby="sign-in" onClose={onClose}>
      <form class="stack" onSubmit={submit}>
        <h2 id="sign-in" class="brand">
          <img src="icon.svg" alt="" /> Sign in to OrbitKV
        </h2>
        {session.isRefused && session.user !== undefined && (
          <p class="notice warn">Your login is no longer valid. Sign in again.</p>
        )}
        <label>
          User <input name="user" autocomplete="username" defaultValue={session.user ?? 'default'} required />
        </label>
        <label>
          Password <input name="password" type="password" autocomplete="current-password" autofocus />
        </label>
        <Problem error={error} />
        <button type="submit" class="primary">
          Sign in
        </button>
      </form>
    </dialog>
  )
}
