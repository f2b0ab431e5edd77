/** The hooks of `orbitkv/react` in Chromium, on streams that the test controls. collab.ts runs them against a cluster. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { build } from 'esbuild'
import { launch, noChromium } from '../console/browser.ts'
import { root } from '../support/files.ts'

const contents = `
import { act, createElement, StrictMode, useState } from 'react'
import { createRoot } from 'react-dom/client'
import { useActor, useWatch } from 'orbitkv/react'

globalThis.IS_REACT_ACT_ENVIRONMENT = true
const log = []
const streams = {}
const loadFailures = []
function open(name, { onStatus }) {
  let control
  const events = new ReadableStream({ start: (controller) => (control = controller) })
  log.push('open ' + name)
  return (streams[name] = {
    actor: name,
    control,
    onStatus,
    ready: Promise.resolve().then(() => onStatus('connected')),
    close: () => log.push('close ' + name),
    [Symbol.asyncIterator]: () => events.values(),
  })
}
const actors = { connect: (_, id, options) => open(id, options) }
const source = { watch: (options) => open('watch', options) }
function Room({ id, label }) {
  const onOpen = (actor) => log.push('load ' + actor) && loadFailures.length > 0 && Promise.reject(loadFailures.shift())
  const { actor, status, error } = useActor(actors, 'room', id, { onOpen, onEvent: (event) => log.push(label + event) })
  useWatch(source, { prefix: [1n] }, { onChange: (change) => log.push(label + change) })
  if (actor !== undefined && actor !== id) log.push('stale actor')
  return [actor, status, error?.code].join(' ').trim()
}
const slowReply = Promise.withResolvers()
const posting = {
  connect: (_, id, options) => ({ ...open(id, options), actor: { posts: async () => (id === 'slow' ? slowReply.promise : id) } }),
}
function Posts({ id }) {
  const [posts, setPosts] = useState('none')
  useActor(posting, 'room', id, { onOpen: async (room) => setPosts(await room.posts().finally(() => log.push('settled ' + id))) ?? 'a result' })
  return posts
}
// The load has seen the events up to 2.
const positioned = (onPosition) => ({ posts: async () => (onPosition('2'), ['one', 'two']) })
const listing = { connect: (_, id, options) => ({ ...open(id, options), positioned }) }
function List() {
  const reduce = (posts, { data }) => [...posts, data]
  return useActor(listing, 'room', 'list', { onOpen: (room) => room.posts(), reduce, onEvent: ({ id }) => log.push(id) }).data?.join(' ')
}
const root = createRoot(document.body.appendChild(document.createElement('main')))
const show = (id, label) => root.render(createElement(Room, { id, label }))
globalThis.run = async () => {
  const seen = []
  const timers = []
  globalThis.setTimeout = (run) => timers.push(run)
  for (const step of [
    () => show('a', 'old '),
    () => show('a', 'new '),
    () => [streams.a.control.enqueue('event'), streams.watch.control.enqueue('change')],
    () => streams.a.onStatus('reconnecting', { code: 'lost' }),
    () => streams.a.control.error({ code: 'actors.events_expired' }),
    () => show('b', ''),
    () => streams.b.control.error({ code: 'actors.forbidden' }),
    () => [loadFailures.push({ code: 'actors.busy', retry: 'later' }, { code: 'client.bad_reply' }), show('c', '')],
    () => timers.splice(0).forEach((run) => run()),
    () => root.render(createElement(StrictMode, null, createElement(Room, { id: 'd' }))),
    () => root.render(createElement(Posts, { id: 'slow' })),
    () => root.render(createElement(Posts, { id: 'quick' })),
    () => slowReply.resolve('slow'),
    () => root.render(createElement(List)),
    () => ['two', 'three'].forEach((data, index) => streams.list.control.enqueue({ id: String(index + 2), data })),
    () => root.unmount(),
  ]) {
    await act(async () => step())
    seen.push([document.body.textContent, ...log.splice(0)].join(', '))
  }
  return seen
}`

test('the hooks follow their props, use the latest callbacks and reopen after missed events or an outage', {
  skip: noChromium,
}, async (t) => {
  const options = { stdin: { contents, resolveDir: root }, bundle: true, conditions: ['orbit-source'] }
  const [browser, { outputFiles }] = await Promise.all([launch(), build({ ...options, write: false })])
  t.after(() => browser.close())
  const page = await browser.newPage()
  await page.addScriptTag({ content: outputFiles[0].text })
  assert.deepEqual(await page.evaluate('run()'), [
    'a connected, open a, open watch, load a',
    'a connected',
    'a connected, new event, new change',
    'a reconnecting lost',
    'a connected, close a, open a, load a',
    'b connected, close a, open b, load b',
    'b closed actors.forbidden, close b',
    'c reconnecting client.bad_reply, close b, open c, load c, close c, open c, load c, close c',
    'c connected, open c, load c',
    'd connected, close c, close watch, open d, open watch, close d, close watch, open d, open watch, load d',
    'none, close d, close watch, open slow',
    'quick, close slow, open quick, settled quick',
    'quick, settled slow, settled quick',
    'one two, close quick, open list',
    'one two three, 2, 3',
    ', close list',
  ])
})
