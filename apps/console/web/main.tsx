/** The console's frame: navigation, theme, login and the state of the connection. */

import { type ComponentChildren, render } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { session } from './api.ts'
import { Health } from './components/health.tsx'
import { Badge, Empty, Loaded, Problem } from './components/parts.tsx'
import { SignIn } from './components/sign-in.tsx'
import { guardDrafts } from './drafts.ts'
import { link, type Params, type Query, useLocation } from './hooks.ts'
import { Actors } from './pages/actors.tsx'
import { Backups } from './pages/backups.tsx'
import { Clients } from './pages/clients.tsx'
import { Cluster } from './pages/cluster.tsx'
import { Data } from './pages/data.tsx'
import { Etcd } from './pages/etcd.tsx'
import { Keys } from './pages/keys.tsx'
import { Orders } from './pages/orders.tsx'
import { Overview } from './pages/overview.tsx'
import { Planner } from './pages/planner.tsx'
import { Slow } from './pages/slow.tsx'
import { Storage } from './pages/storage.tsx'
import { useLacking } from './rights.tsx'
import { type Live, useLive } from './status.ts'

const pages: Readonly<Record<string, (params: Params, live: Query<Live>) => ComponentChildren>> = {
  Overview: (_, live) => <Loaded query={live}>{(data) => <Overview {...data} />}</Loaded>,
  Cluster: (_, live) => <Loaded query={live}>{(data) => <Cluster {...data} />}</Loaded>,
  Data: (params) => <Data params={params} />,
  Keys: (params) => <Keys params={params} />,
  etcd: (params) => <Etcd params={params} />,
  Actors: (params) => <Actors params={params} />,
  Orders: (params) => <Orders params={params} />,
  Clients: (params) => <Clients params={params} />,
  Slow: () => <Slow />,
  Storage: (params) => <Storage params={params} />,
  Backups: () => <Backups />,
  Planner: (params) => <Planner params={params} />,
}

/** Another user gets a new page, which has nothing that the former one has loaded or typed. */
function Root() {
  const [user, setUser] = useState(session.user)
  useEffect(() => addEventListener('signin', () => setUser(session.user)), [])
  return <App key={user ?? 'default'} />
}

function App() {
  const { page, params } = useLocation()
  const live = useLive()
  const [isSigningIn, setSigningIn] = useState(false)
  session.onRefused = () => setSigningIn(true)
  // `orbit actors console` has no server behind it.
  const hasOnlyActors = live.error?.code === 'http.no_such_route'
  const lacking = useLacking()
  const all = hasOnlyActors ? ['Actors'] : Object.keys(pages)
  const names = all.filter((name) => lacking && !lacking(name))
  const title = all.find((name) => name.toLowerCase() === page) ?? names[0] ?? all[0]
  useEffect(() => {
    document.title = `${title} · OrbitKV`
  }, [title])
  const status = live.data?.status
  const isUnreachable = live.error?.status === 0
  const others = status?.nodes.filter(({ id, url }) => id !== status.self && url !== undefined) ?? []
  return (
    <>
      <header class="sidebar">
        <span class="brand">
          <img src="icon.svg" alt="" /> OrbitKV
        </span>
        <nav aria-label="Pages">
          {names.map((name) => (
            <a key={name} href={link(name.toLowerCase())} aria-current={name === title && 'page'}>
              {name}
            </a>
          ))}
        </nav>
        <div class="account">
          <ThemeSelect />
          {session.user === undefined ? (
            !hasOnlyActors && (
              <button type="button" onClick={() => setSigningIn(true)}>
                Sign in
              </button>
            )
          ) : (
            <button type="button" onClick={session.signOut}>
              Sign out {session.user}
            </button>
          )}
        </div>
      </header>
      <main>
        <div class="row spread">
          <h1>{title}</h1>
          <span class="row" role="status">
            {status && (
              <span class="muted">
                {status.self} · v{status.version}
              </span>
            )}
            {isUnreachable ? <Badge state="unreachable" /> : status && !live.error && <Health health={status.health} />}
          </span>
        </div>
        {isUnreachable && (
          <Problem error={live.error}>
            What you see may be out of date. Retrying.{others.length > 0 && ' Other nodes:'}
            {others.map(({ id, url }) => (
              <a key={id} href={`${url}/${location.hash}`}>
                {id}
              </a>
            ))}
          </Problem>
        )}
        {status?.hasCoordinator === false && (
          <p class="notice warn">
            This node cannot reach the coordinator. Leaders keep serving, but cannot be replaced.
          </p>
        )}
        {names.includes(title) ? (
          pages[title](params, isUnreachable ? { ...live, error: undefined } : live)
        ) : (
          <Empty>
            {lacking ? `This page is closed to you, since you have no permission for ${lacking(title)}.` : 'Loading…'}
          </Empty>
        )}
      </main>
      {isSigningIn && <SignIn onClose={() => setSigningIn(false)} />}
    </>
  )
}

function ThemeSelect() {
  const choose = (theme: string): void => {
    localStorage.setItem('theme', theme)
    applyTheme()
  }
  return (
    <select
      aria-label="Theme"
      value={localStorage.getItem('theme') ?? 'light dark'}
      onChange={(event) => choose(event.currentTarget.value)}
    >
      <option value="light dark">System theme</option>
      <option value="light">Light</option>
      <option value="dark">Dark</option>
    </select>
  )
}

function applyTheme(): void {
  document.documentElement.style.colorScheme = localStorage.getItem('theme') ?? ''
  dispatchEvent(new Event('themechange'))
}

applyTheme()
matchMedia('(prefers-color-scheme: dark)').addEventListener('change', applyTheme)
guardDrafts()
render(<Root />, document.getElementById('app')!)
