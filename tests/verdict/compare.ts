/**
 * `compare.ts SEED...` compares the verdict with real starts. It needs a network namespace of its own, in which every port is
 * free and nobody else can connect. verdict.model.test.ts makes one.
 *
 * For each seed it checks a generated setup, starts it, and connects to each port. It then changes users, files and settings,
 * checks again, and restarts.
 */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import fs from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Random } from '@orbitkv/base'
import { schemas, startRefusals } from '@orbitkv/node'
import { Redis } from 'ioredis'
import { onPath } from '../../tools/debian.mjs'
import { type Listeners, orbit, parseDocument, preferThisProcess, Run } from '../support/orbit.ts'
import { TestProcess } from '../support/process.ts'
import { eventually } from '../support/wait.ts'
import { type Door, listeningPorts, remoteHost, tryDoor } from './doors.ts'
import { coordinator, makeCertificates, Setup, takenPort } from './setups.ts'

interface Verdict {
  readonly starts: boolean
  readonly ports: Door[]
  readonly changes: { settings: string[] } | null
}

interface Started {
  readonly run: Run
  readonly redis: Redis
  /** The kinds of its warnings and problems. Undefined if it serves no metrics. */
  raised(): Promise<string[] | undefined>
}

assert.deepEqual(listeningPorts(), [], 'the network namespace is new')
execFileSync('sh', ['-ec', `ip link set lo up; ip address add ${remoteHost}/32 dev lo`])
preferThisProcess()
const top = fs.mkdtempSync(join(tmpdir(), 'orbit-verdict-'))
const certificates = makeCertificates(top)
await once(createServer().listen(takenPort, '127.0.0.1'), 'listening')
const etcd = onPath('etcd') ? await startEtcd() : undefined
const otherPorts = listeningPorts()
const counts = { setups: 0, refused: 0, restarts: 0, refusedRestarts: 0, ports: 0, failed: 0 }

const listed: string[] = Object.values(startRefusals).flat()

async function startEtcd(): Promise<TestProcess> {
  const urls = [`--listen-client-urls=${coordinator}`, `--advertise-client-urls=${coordinator}`]
  const process = new TestProcess(['etcd', '--data-dir=etcd', '--listen-peer-urls=http://127.0.0.1:2480', ...urls], {
    folder: top,
  })
  await eventually(async () => (await fetch(`${coordinator}/health`, { headers: { connection: 'close' } })).ok)
  return process
}

async function check({ folder, story }: Setup): Promise<Verdict> {
  const { stdout, code } = await orbit(['config', 'check', '--strict', '--json'], { folder })
  const { verdict, faults, notes } = parseDocument(stdout, schemas.config.fields) as Record<string, unknown[]> & {
    verdict: Verdict
  }
  story.push(`check: ${JSON.stringify([faults, notes])}`)
  assert.equal(code, faults.length + notes.length > 0 ? 3 : 0)
  assert.equal(verdict.starts, faults.length === 0)
  return verdict
}

/** Starts the server, and holds the verdict against it. Undefined if it rightly does not start. */
async function start(setup: Setup, verdict: Verdict, runs: Run[]): Promise<Started | undefined> {
  const run = new Run(['serve', '--json'], { folder: setup.folder })
  runs.push(run)
  const line = await run.says(/^\{"(?!error).*\n/).catch(() => undefined)
  assert.equal(verdict.starts, line !== undefined, `the verdict on the start is wrong: ${run.output}`)
  if (line === undefined) {
    const [, code] = /"code":"([\w.]+)"/.exec((await run.finished).stdout + run.stderr) ?? []
    assert.ok(listed.includes(code) || listed.includes(code?.split('.')[0]), `${code} is no listed refusal`)
    return undefined
  }
  const listeners: Listeners = JSON.parse(line[0])
  // A server runs without its metrics if another listener has their default port.
  const doors = verdict.ports.filter(({ listener }) => listener !== 'metrics' || listeners.metrics !== null)
  const expected = [...new Set([...otherPorts, ...doors.map(({ port }) => port)])].sort((a, b) => a - b)
  assert.deepEqual(listeningPorts(), expected)
  for (const door of doors.filter(({ listener }) => listener !== 'peers')) {
    assert.deepEqual(await tryDoor(door, certificates), door)
    counts.ports++
  }
  const { host, port, tls } = doors.find(({ listener }) => listener.startsWith('redis'))!
  const { authority, client } = certificates
  const secure = tls && {
    tls: { ca: authority.certificate, servername: 'localhost', cert: client.certificate, key: client.key },
  }
  const options = { host: host.replace('0.0.0.0', '127.0.0.1'), port, retryStrategy: null, ...setup.login, ...secure }
  const raised = async (): Promise<string[] | undefined> => {
    if (listeners.metrics === null) return undefined
    const page = await fetch(listeners.metrics.replace('0.0.0.0', '127.0.0.1'), { headers: { connection: 'close' } })
    return (await page.text()).match(/(?<=^orbit_node_\w+.kind=").*(?=". 1$)/gm) ?? []
  }
  return { run, redis: new Redis(options).on('error', () => {}), raised }
}

/** Changes the running server and its files. */
async function change(setup: Setup, server: Started, random: Random): Promise<void> {
  const hasFile = 'redis.acl_file' in setup.settings
  const hadPassword = 'redis.requirepass' in setup.settings
  if (hadPassword) setup.storedDefault = 'off'
  const actions = ['command', 'setting', 'password', 'slip', ...(hasFile ? ['users', 'reload'] : [])]
  for (let count = random.between(1, 4); count > 0; count--) {
    const action = random.pick(actions)
    setup.story.push(action)
    if (action === 'setting') setup.settings['redis.clients_max'] = 500
    else if (action === 'password') setup.settings['redis.requirepass'] = 'second'
    else if (action === 'slip') setup.slip()
    else if (action === 'users') setup.writeUsers(random.pick(['', 'user default off\nuser shop on >edited ~* +get\n']))
    else if (action === 'reload') await reload(server)
    else if (!hasFile && !hadPassword) {
      await server.redis.config('SET', 'requirepass', 'other')
      setup.storedDefault = 'other'
    }
  }
  setup.save()
}

async function reload({ run }: Started): Promise<void> {
  const seen = run.stderr.length
  run.child.kill('SIGHUP')
  await eventually(() => /reload(ed)? the users/.test(run.stderr.slice(seen)))
}

async function compare(setup: Setup, random: Random, runs: Run[]): Promise<void> {
  const first = await start(setup, await check(setup), runs)
  counts.setups++
  if (first === undefined) counts.refused++
  if (first === undefined || setup.isCluster) return first?.redis.disconnect()
  const before = { ...setup.settings }
  const directoryOf = (settings: typeof before): string => String(settings['persistence.mmap.data_dir'] ?? 'data')
  await change(setup, first, random)
  // The record of a server is in its own directory, so a check of another cannot tell its ports from another program's.
  const isMoved = directoryOf(before) !== directoryOf(setup.settings)
  if (isMoved) setup.storedDefault = undefined
  const whileRunning = isMoved ? undefined : await check(setup)
  const foresees = async (): Promise<boolean> =>
    (await first.raised())?.some((kind) => ['next-start', 'cannot-restart'].includes(kind)) ?? !whileRunning?.starts
  if (whileRunning) await eventually(async () => (await foresees()) !== whileRunning.starts)
  first.redis.disconnect()
  await first.run.kill(random.pick(['SIGTERM', 'SIGKILL']))

  const second = await start(setup, whileRunning ?? (await check(setup)), runs)
  counts.restarts++
  if (second === undefined) counts.refusedRestarts++
  second?.redis.disconnect()
  if (second === undefined || whileRunning === undefined) return
  const differing = <Value>(one: Map<string, Value>, other: Map<string, Value>): string[] =>
    [...new Set([...one.keys(), ...other.keys()])].filter((name) => one.get(name) !== other.get(name)).sort()
  const defaults = { 'persistence.backend': 'mmap', 'redis.host': '127.0.0.1' }
  const [was, is] = [before, setup.settings].map((settings) => new Map(Object.entries({ ...defaults, ...settings })))
  assert.deepEqual(whileRunning.changes?.settings.sort(), differing(was, is))
}

for (const seed of process.argv.slice(2).map(Number)) {
  const random = new Random(seed)
  const setup = new Setup(fs.mkdtempSync(join(top, 'setup-')), random, certificates)
  const runs: Run[] = []
  try {
    await setup.generate(etcd && `seed-${seed}`)
    await compare(setup, random, runs)
  } catch (error) {
    counts.failed++
    console.error(`seed ${seed}\n${setup.story.join('\n')}\n${runs.at(-1)?.stderr ?? ''}`, error)
  }
  await Promise.all(runs.map((run) => run.kill('SIGKILL')))
  fs.rmSync(setup.folder, { recursive: true, maxRetries: 5 })
}
await etcd?.kill('SIGKILL')
fs.rmSync(top, { recursive: true })
console.log(JSON.stringify(counts))
process.exit(counts.failed === 0 ? 0 : 1)
