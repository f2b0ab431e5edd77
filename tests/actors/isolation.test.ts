/** Actor code on a real server: what its slips, crashes and reloads do to the calls around them. */

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import type { Actors } from 'orbitkv/actors'
import { actorsOf, type Client, connect } from 'orbitkv/client'
import { type Server, startServer } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'
import { outcomeOf } from './harness.ts'
import { Brief, Unruly } from './unruly.ts'

const folder = mkdtempSync(join(tmpdir(), 'orbit-isolation-'))
let server: Server
let client: Client
let actors: Actors

const runsOf = (path: string) => (existsSync(path) ? readFileSync(path, 'utf8').length : 0)
const isAlive = (pid: number) => outcomeOf((async () => process.kill(pid, 0))()).then((outcome) => outcome === true)

async function serve(module: string, ...args: string[]) {
  const flags = ['--data', mkdtempSync(join(folder, 'data-')), '--http-port=0', '--actors', module, ...args]
  const server = await startServer(flags, { env: { ORBIT_ACTORS_HEAP_MAX: '96MiB' } })
  const client = await connect(server.listeners.http.url, { timeout: 120_000 })
  return { server, client, actors: actorsOf(client) }
}

/** Starts a call that waits, after a nested call. The function lets it end. */
async function bystander(id: string) {
  const gate = join(folder, id)
  const call = actors.get(Unruly, id).await(gate)
  await eventually(() => runsOf(`${gate}.runs`))
  return async () => {
    writeFileSync(gate, '')
    assert.deepEqual(await call, [1, 1])
    return runsOf(`${gate}.runs`)
  }
}

before(async () => {
  ;({ server, client, actors } = await serve(join(import.meta.dirname, 'unruly.ts')))
})

after(async () => {
  await client?.close()
  await server?.run.kill()
  rmSync(folder, { recursive: true, force: true })
})

test('a callee never reads its reentrant caller without the changes before the call', async () => {
  assert.equal(await outcomeOf(actors.call('hasty', 'parent', 'begin', ['ask'])), 'actors.deadlock')
  assert.equal(await actors.call('hasty', 'parent', 'begin', ['askInStep']), 1)
})

test("a signal for the server's whole group does not end a runner", {
  skip: process.platform === 'win32',
}, async () => {
  const actor = actors.get(Unruly, 'signalled')
  const pid = await actor.pid()
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) {
    process.kill(pid, signal)
    assert.equal(await actor.pid(), pid, signal)
  }
})

test('a view reads its keys at the same moment as the state, while calls go on', async () => {
  const writer = actors.get(Unruly, 'viewed')
  await writer.both()
  const round = () => [writer.both(), actors.query(Unruly, { ids: ['viewed'], view: 'agrees' }), writer.both()] as const
  for (let count = 0; count < 20; count++) assert.equal((await Promise.all(round()))[1].actors[0].value, true)
})

test('a stray rejection, a throwing timer and process.exit fail their own call only, and are logged', async () => {
  const pid = await actors.get(Unruly, 'witness').pid()
  const finish = await bystander('calm')
  const reasons = {
    rejection: 'nobody awaits this',
    exception: 'thrown in a timer',
    exit: 'process.exit.3. was called',
  }
  for (const [slip, reason] of Object.entries(reasons)) {
    const call = actors.call(Unruly, slip, 'slip', [slip])
    await assert.rejects(call, { code: 'actors.method_failed', message: new RegExp(reason) })
    await server.run.says(new RegExp(`warn .*actor=unruly/${slip} .*${reason}.*unruly.ts:\\d+`), 'stderr')
    assert.equal(await actors.get(Unruly, slip).add(), 1)
  }
  assert.deepEqual([await finish(), await actors.get(Unruly, 'witness').remembered()], [1, pid])
})

test('while a method blocks its process, keys and other actors are served, and it then commits once', async () => {
  const gate = join(folder, 'block')
  const pid = await actors.get(Unruly, 'blocker').pid()
  const blocked = actors.get(Unruly, 'blocker').block(gate)
  await eventually(() => runsOf(`${gate}.runs`))
  await client.put('key', 'value')
  assert.deepEqual(await Promise.all([1, 2, 3].map(() => actors.get(Unruly, 'other').add())), [1, 2, 3])
  writeFileSync(gate, '')
  assert.deepEqual([await blocked, runsOf(`${gate}.runs`)], [1, 1])
  // A late alarm of the watchdog can keep new actors away for a moment. The next test needs two in one process.
  await eventually(async () => (await actors.get(Unruly, randomUUID()).pid()) === pid)
})

test('an endless loop fails at its deadline, is logged with its line, and a waiting call runs again', async () => {
  const finish = await bystander('patient')
  assert.match(String(await outcomeOf(actors.get(Brief, 'loop').slip('spin'))), /^actors.(deadline_exceeded|crashed)$/)
  await server.run.says(/actor=brief\/loop .*blocked the event loop.*at .*spin .*unruly.ts:\d+/, 'stderr')
  assert.equal(await finish(), 2)
  // On a busy machine, this call can miss the type's short deadline too.
  assert.equal(await eventually(() => actors.get(Brief, 'loop').add()), 1)
})

test('a crash that names no culprit fails the call that caused it, and not those around it', async () => {
  const finish = await bystander('innocent')
  const gate = join(folder, 'keyless')
  const body = JSON.stringify({ args: [gate] })
  const keyless = fetch(`${server.listeners.http.url}/v1/actors/unruly/keyless/await`, { method: 'POST', body })
  await eventually(() => runsOf(`${gate}.runs`))
  await assert.rejects(actors.get(Unruly, 'killer').slip('signal'), { code: 'actors.crashed', message: /SIGKILL/ })
  await finish()
  // Nothing would keep its nested call from taking effect twice.
  assert.match(await (await keyless).text(), /actors.interrupted/)
  assert.equal(runsOf(`${gate}.runs`), 1)
})

test('a reminder that exhausts the heap uses up its attempts and becomes a dead letter', async () => {
  const runs = join(folder, 'heap')
  await actors.get(Unruly, 'hoarder').slipLater('heap', runs)
  const letter = await eventually(async () => (await actors.inspect(Unruly, 'hoarder')).deadLetters[0])
  assert.deepEqual([letter.error.code, runsOf(runs)], ['actors.crashed', 2])
  assert.match(letter.error.message, /actors.heap_max/)
})

test('a blocked runner does not outlive its server', async () => {
  const gate = join(folder, 'never')
  const pid = await actors.get(Unruly, 'orphan').pid()
  void outcomeOf(actors.get(Unruly, 'orphan', { timeout: 5000 }).block(gate))
  await eventually(() => runsOf(`${gate}.runs`))
  assert.ok(await isAlive(pid))
  // The runner shares the server's output, so this resolves only once both have ended.
  assert.equal((await server.run.kill()).signal, 'SIGKILL')
})

test('a runner that the watchdog closes at the very end of a slow load takes calls', async (t) => {
  const module = join(folder, 'slow.mjs')
  writeFileSync(
    module,
    `import { defineActor } from 'orbitkv/actors'
    export const Slow = defineActor({ name: 'slow', state: () => 0, methods: { wasClosed: () => wasClosed } })
    // The runner's next store opens it for tasks. Hold it there until the watchdog has closed it and raised the alarm.
    const { store } = Atomics
    let wasClosed = false
    Atomics.store = (cells, index, value) => {
      Atomics.store = store
      store(cells, index, value)
      while (Atomics.load(cells, index) === value) Atomics.wait(cells, index, value, 10)
      wasClosed = Atomics.wait(cells, index, -1, 250) === 'timed-out'
    }`,
  )
  const { server, client, actors } = await serve(module)
  t.after(() => Promise.all([client.close(), server.run.kill()]))
  assert.equal(await actors.call('slow', 'a', 'wasClosed'), true)
})

test('--watch reloads ordinary TypeScript outside a project, and keeps the old module if the new one fails', async (t) => {
  const project = join(folder, 'project')
  mkdirSync(join(project, 'lib'), { recursive: true })
  // In one step, since a pause between truncating and writing the file would cause two reloads.
  const setEdition = (text: string) => {
    writeFileSync(join(folder, 'edition'), text)
    renameSync(join(folder, 'edition'), join(project, 'lib/index.ts'))
  }
  const edition = (name: string, methods: string) =>
    setEdition(
      `export enum Edition { Name = '${name}' }\nexport interface Shape {}\nexport const more = { ${methods} }`,
    )
  writeFileSync(
    join(project, 'actors.ts'),
    `import { defineActor } from 'orbitkv/actors'
    import { Edition, more, Shape } from './lib'
    export const Doc = defineActor({
      name: 'doc',
      state: () => ({ log: [] as string[] }),
      onDeactivate: (ctx) => void ctx.state.log.push('left ' + Edition.Name),
      methods: {
        ...more,
        edition: (ctx, _?: Shape) => [Edition.Name, ctx.state.log],
        pid: () => process.pid,
        // A field is defined, not assigned, so it hides the setter.
        fields: () => Object.keys(new (class extends class { set a(_: number) {} } { a = 1; b?: string })()),
      },
    })`,
  )
  edition('one', '')
  const { server, client, actors } = await serve(join(project, 'actors.ts'), '--watch', '--workers=2')
  t.after(() => Promise.all([client.close(), server.run.kill()]))
  const ids = ['a', 'b']
  const each = (method: string) => Promise.all(ids.map((id) => actors.call('doc', id, method)))
  const pids = (await each('pid')) as number[]
  assert.equal(new Set(pids).size, 2)
  assert.deepEqual(await actors.call('doc', 'a', 'fields'), ['a', 'b'])

  edition('two', 'bonus: () => 7')
  await server.run.says(/reloaded the actor module/, 'stderr')
  assert.deepEqual(await each('edition'), Array(2).fill(['two', ['left one']]))
  assert.deepEqual(await each('bonus'), [7, 7])
  await eventually(async () => !(await Promise.all(pids.map(isAlive))).includes(true))

  setEdition('export const = 1')
  await server.run.says(/could not reload.*lib\/index.ts:1/, 'stderr')
  process.kill((await actors.call('doc', 'a', 'pid')) as number, 'SIGKILL')
  await server.run.says(/its process was replaced/, 'stderr')
  assert.deepEqual(await actors.call('doc', 'a', 'edition'), ['two', ['left one']])
})
