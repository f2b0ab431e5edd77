/** What both pages share: the connection to the cluster, the login form and a few DOM helpers. */

import { type Actors, actorsOf, connect, type OrbitError } from 'orbitkv/client'
import type { User } from '../login.ts'

/** The bundler fills it in. */
declare const NODE_URLS: string[]

export const element = (id: string): HTMLElement => document.getElementById(id)!

/** Resolves once the visitor has logged in. The session lasts as long as the tab. */
export async function logIn(): Promise<{ actors: Actors; name: string }> {
  const token = async (): Promise<string> => (await fetch('/token', { method: 'POST' })).text()
  const db = await connect(NODE_URLS, { token })
  const actors = actorsOf(db, { credentials: () => sessionStorage.session })
  if (sessionStorage.session === undefined) {
    element('login').hidden = false
    sessionStorage.session = await new Promise((resolve) =>
      onSubmit('login', async ({ name, password }) =>
        resolve(await actors.get<typeof User>('user', name).logIn(password)),
      ),
    )
  }
  const [name] = sessionStorage.session.split('.')
  element('name').textContent = name
  element('login').hidden = true
  element('app').hidden = false
  return { actors, name }
}

/** Empties the form, and shows the failure of `submit`. */
export function onSubmit(id: string, submit: (fields: Record<string, string>) => Promise<unknown>): void {
  const form = element(id) as HTMLFormElement
  form.onsubmit = (event) => {
    event.preventDefault()
    element('problem').textContent = ''
    submit(Object.fromEntries(new FormData(form)) as Record<string, string>).catch(showProblem)
    form.reset()
  }
}

export function showProblem({ code, details, message }: OrbitError): void {
  if (code === 'actors.unauthenticated') sessionStorage.clear()
  element('problem').textContent = String(details?.reason ?? message)
}

/** Returns the element that holds the text. */
export function addLine(author: string, text: string, className = ''): HTMLElement {
  const line = Object.assign(document.createElement('p'), { className })
  const body = Object.assign(document.createElement('span'), { textContent: text })
  line.append(Object.assign(document.createElement('b'), { textContent: author }), ' ', body)
  element('lines').append(line)
  line.scrollIntoView()
  return body
}
