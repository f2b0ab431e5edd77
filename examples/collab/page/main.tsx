/** Logs the user in, connects to OrbitKV, and shows the room that the address names. */

import { actorsOf, connectDatabase, utf8 } from 'orbitkv/client'
import { StrictMode, useActionState } from 'react'
import { createRoot } from 'react-dom/client'
import { RoomView } from './room-view.tsx'

const root = createRoot(document.getElementById('root')!)

async function ask(route: string, authorization: string): Promise<string> {
  const response = await fetch(`/api/${route}`, { method: 'POST', headers: { authorization } })
  if (response.ok) return response.text()
  throw new Error(response.status === 403 ? 'The name or password is wrong.' : 'The server is unavailable.')
}

async function enter(session: string): Promise<void> {
  root.render(<p role="status">connecting</p>)
  const db = await connectDatabase((import.meta.env.VITE_ORBIT_URLS ?? 'http://127.0.0.1:7479').split(','), {
    token: () => ask('token', session),
    reconnect: 'always',
    // An edit waits this long for an outage to end.
    timeout: 300_000,
  })
  const id = new URLSearchParams(location.search).get('room') || 'notes'
  const users = db.keyspace('users', { value: utf8 })
  root.render(
    <StrictMode>
      <RoomView actors={actorsOf(db.client, { credentials: session })} users={users} id={id} />
    </StrictMode>,
  )
}

function Login() {
  const [problem, logIn] = useActionState(async (_: string, form: FormData) => {
    try {
      sessionStorage.session = await ask('login', String(new URLSearchParams([...form] as string[][])))
      void enter(sessionStorage.session)
      return ''
    } catch (error) {
      return (error as Error).message
    }
  }, '')
  return (
    <form action={logIn}>
      <input name="name" aria-label="Name" placeholder="Name" required pattern="\w{1,20}" />
      <input name="password" aria-label="Password" placeholder="Password" required type="password" />
      <button type="submit">Log in</button>
      <p role="alert">{problem}</p>
    </form>
  )
}

const [, expiresAt] = sessionStorage.session?.split('.') ?? []
if (Number(expiresAt) > Date.now()) void enter(sessionStorage.session)
else root.render(<Login />)
