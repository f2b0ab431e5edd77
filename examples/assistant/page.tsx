/** The page. Its address ends with the id of its conversation, so a reload or a second tab shows the same one. */

import { actorsOf, createClient } from 'orbitkv/client'
import { useActor } from 'orbitkv/react'
import { useState } from 'react'
import { createRoot } from 'react-dom/client'
import type { Assistant, Chat } from './assistant.ts'

declare const CLUSTER: string[] | null

const token = async () => (await fetch('/token', { method: 'POST' })).text()
const actors = actorsOf(createClient(CLUSTER ?? '/orbit', { reconnect: 'always', ...(CLUSTER && { token }) }))

function Conversation({ id }: { id: string }) {
  const [words, setWords] = useState<string[]>([])
  const { actor, data, status } = useActor<typeof Assistant, Chat>(actors, 'assistant', id, {
    onOpen: (assistant) => assistant.read(),
    reduce: (_, event) => event.data,
    onEvent: () => setWords([]),
    outputFrom: 'start',
    // A new attempt starts at index 0, and so replaces the words of the old one.
    onOutput: (more, { index }) => setWords((earlier) => [...earlier.slice(0, index), more]),
  })
  const button = (label: string, act: () => unknown) => (
    <button type="button" onClick={act}>
      {label}
    </button>
  )
  return (
    <>
      <p role="status">{status}</p>
      <pre role="log">{data?.lines.map(({ from, text }) => `${from}: ${text}\n`)}</pre>
      <p role="note">{words.join('')}</p>
      {words.length > 0 && button('Stop', () => actor?.stop())}
      {data?.status === 'asking' && button('Approve', () => actor?.decide(true))}
      {data?.status === 'asking' && button('Decline', () => actor?.decide(false))}
      {data?.status === 'idle' && (
        <form action={(form) => actor?.ask(String(form.get('wish')))}>
          <input name="wish" aria-label="Your wish" placeholder="green tea" required />
        </form>
      )}
    </>
  )
}

location.hash ||= crypto.randomUUID()
createRoot(document.querySelector('main')!).render(<Conversation id={location.hash.slice(1)} />)
