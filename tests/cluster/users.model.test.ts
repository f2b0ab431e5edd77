/**
 * Random starts, reloads, ACL commands, edits and touches of the files, against docs/operating/server-reference.md.
 * The registries and their files are real, on a simulated cluster and its standby. saved-users.test.ts has real processes.
 */

import assert from 'node:assert/strict'
import fs from 'node:fs'
import { dirname } from 'node:path'
import { type TestContext, test } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import { Random, second, seedsFor } from '@orbitkv/base'
import { loadConfig } from '@orbitkv/node'
import {
  accessOf,
  clusterHandle,
  nodeWarnings,
  shareInCluster,
  UsersWatch,
  type WorkerContext,
} from '@orbitkv/node/user-parts'
import { createAccessRegistry } from '@orbitkv/redis'
import { Region } from '@orbitkv/regions'
import { realClock } from '@orbitkv/runtime'
import { type Machine, peerPort, SimulatedCluster } from '@orbitkv/simulation'
import { temporaryFolder } from '../support/files.ts'

/** The password of each user. */
type Passwords = Record<string, string>
const names = ['ada', 'bob']
const passwords = ['one', 'two']
const regions = new WeakMap<object, Region>()

/** What the table says of a cluster. */
interface Coordinator {
  readonly primary?: Coordinator
  users?: Passwords
  save?: { text: string; step: number }
}

class Server {
  readonly path: string
  readonly machine: Machine | undefined
  readonly coordinator: Coordinator | undefined
  running: ReturnType<Server['compose']> | undefined
  file: Passwords = {}
  memory: Passwords = {}
  /** The text that the server has last seen in its file, and the step from which it counts. */
  seen = { text: '', step: 0 }
  /** The last step after which the server was running. An edit while it is down counts from then. */
  ranAt = 0

  constructor(t: TestContext, machine?: Machine, coordinator?: Coordinator) {
    const folder = temporaryFolder(t).path
    fs.mkdirSync(`${folder}/cluster`)
    this.path = `${folder}/users.acl`
    this.machine = machine
    this.coordinator = coordinator
    this.edit({ ada: 'one', bob: 'one' })
  }

  get users(): Passwords {
    return this.coordinator?.users ?? this.memory
  }

  get text(): string {
    return fs.readFileSync(this.path, 'latin1')
  }

  edit(users: Passwords): void {
    const lines = Object.entries(users).map(([name, password]) => `user ${name} on >${password}\n`)
    fs.writeFileSync(this.path, `user admin on\n${lines.join('')}`)
    this.file = users
  }

  compose() {
    const env = { ORBIT_REDIS_ACL_FILE: this.path, ORBIT_DATA_DIR: dirname(this.path) }
    const config = loadConfig({ env, folder: env.ORBIT_DATA_DIR, args: { text: () => undefined, overrides: () => [] } })
    const { node, process: clock = realClock } = this.machine?.workers[0] ?? {}
    const log: Record<string, string>[] = []
    const releases: (() => unknown)[] = []
    const warnings = nodeWarnings()
    const tell = (level: string, text: string, fields?: object) => log.push({ level, text, ...fields })
    const worker = {
      ...{ config, clock, index: 0, logger: { tell, log: tell }, fail: assert.ifError },
      shared: (create: unknown) => (create === clusterHandle ? { region: regions.get(node!) } : warnings),
      onStop: (release: () => unknown) => releases.push(release),
    } as unknown as WorkerContext
    const registry = createAccessRegistry(accessOf(config))
    const watch = new UsersWatch(registry, worker)
    if (node !== undefined) registry.shared = shareInCluster(registry, node, worker)
    return { registry, watch, warnings, log, releases }
  }

  async stop(): Promise<void> {
    for (const release of this.running?.releases ?? []) await release()
    this.running = undefined
  }

  /** Returns whether the table lets this server put these users in force. */
  change(users: Passwords): boolean {
    const copied = this.coordinator?.primary?.users
    if (copied !== undefined) return isDeepStrictEqual(copied, users)
    if (this.coordinator === undefined) this.memory = users
    else this.coordinator.users = users
    return true
  }
}

function simulate(seed: number, nodes: number, primary?: SimulatedCluster): SimulatedCluster {
  const addresses = primary?.machines.map(({ name }) => ({ host: name, port: peerPort })) ?? []
  const world = new SimulatedCluster({
    ...{ seed, services: [], nodes, replicas: 1, beside: primary, name: primary ? 'west' : 'east' },
    extend({ node }, options) {
      const region = new Region(node, { ...options, primary: addresses })
      regions.set(node, region)
      return { join: () => region.join(), start: () => region.start() }
    },
  })
  world.checksInvariants = false
  return world
}

async function check(t: TestContext, seed: number, isCluster: boolean): Promise<void> {
  const random = new Random(seed)
  const east = isCluster ? simulate(seed, 2) : undefined
  const run = <Result>(work: () => Promise<Result>): Promise<Result> => east?.run(work) ?? work()
  const wait = (ms: number) => run(async () => east?.clock.sleep(ms))
  await run(async () => east?.untilHealthy())
  const west = east && simulate(seed, 1, east)
  await wait(5 * second)
  const primary: Coordinator = {}
  const standby: Coordinator = { primary }
  const servers = east
    ? [...east.machines.map((one) => new Server(t, one, primary)), new Server(t, west!.machines[0], standby)]
    : [new Server(t)]
  const start = (server: Server): void => {
    server.running = server.compose()
    server.memory = server.file
  }
  for (const server of servers) start(server)
  const story: string[] = []

  async function act(server: Server, action: string, step: number): Promise<void> {
    const [name, password] = [random.pick(names), random.pick(passwords)]
    const without = ({ [name]: _, ...others }: Passwords): Passwords => others
    story.push(`${server.machine?.name ?? 'server'} ${action} ${name} ${password}`)
    if (action === 'add to file') return server.edit({ ...without(server.file), [name]: password })
    if (action === 'remove from file') return server.edit(without(server.file))
    if (action === 'touch') {
      fs.writeFileSync(`${server.path}.new`, server.text, { mode: 0o640 })
      return fs.renameSync(`${server.path}.new`, server.path)
    }
    if (server.running === undefined) return start(server)
    if (action === 'stop') return server.stop()
    const { registry, watch, log } = server.running
    const { file, shared } = registry
    const { coordinator, users } = server
    const command = async (expected: Passwords, change: Parameters<typeof registry.update>[0]): Promise<void> => {
      const outcome = await run(() => registry.update(change)).catch((error) => error.code)
      assert.equal(outcome === 'region.read_only', !server.change(expected), story.join('\n'))
    }
    if (action === 'SETUSER')
      await command({ ...users, [name]: password }, (all) => all.set(name, ['on', 'resetpass', `>${password}`]))
    if (action === 'DELUSER') await command(without(users), (all) => all.remove(name))
    if (action === 'LOAD') await command(server.file, (all) => all.load(file!.read()))
    if (action === 'SAVE') {
      file!.write(`${registry.current.text}\n`)
      await run(async () => shared?.saves?.record(server.path, server.text))
      server.file = users
      if (server.text !== server.seen.text) server.seen = { text: server.text, step: step - 0.5 }
      if (coordinator) coordinator.save = { text: server.text, step }
    }
    if (action === 'reload') {
      log.length = 0
      await run(() => watch.reload())
      const { save } = coordinator ?? {}
      const isOutdated = save !== undefined && save.step > server.seen.step && save.text !== server.text
      const isApplied = !isOutdated && server.change(server.file)
      assert.equal(log.at(-1)!.text === 'reloaded the users', isApplied, story.join('\n'))
      const named = log.find(({ level }) => level === 'warn')?.users?.split(' ') ?? []
      for (const user of isApplied ? names : [])
        if (formerUsers.has(user) && user in server.file && !(user in users))
          assert.ok(named.includes(user), story.join('\n'))
    }
  }

  /** The users that the acting server has had in force since its start. */
  let formerUsers = new Set<string>()
  const known = new Map<unknown, Set<string>>()
  const actions = ['add to file', 'remove from file', 'touch', 'stop', 'SETUSER', 'DELUSER', 'LOAD', 'SAVE', 'reload']
  for (let step = 0; step <= 60; step++) {
    const server = random.pick(servers)
    formerUsers = known.get(server.running) ?? new Set()
    // At first no user changes, so that each node still has its configured ones.
    const choices = step < 8 ? actions.slice(0, 4) : [...actions, 'touch', 'reload', 'reload']
    if (step > 0) await act(server, random.pick(choices), step)
    await wait((step === 7 ? 10 : 1.2) * second)
    if (primary.users) standby.users = primary.users
    for (const one of servers.filter(({ running }) => running)) {
      const { registry, watch } = one.running!
      if (one.text !== one.seen.text) one.seen = { text: one.text, step: one.ranAt + 0.5 }
      one.ranAt = step
      const logins = names.flatMap((name) =>
        passwords.filter((word) => registry.users.authenticate(name, Buffer.from(word))).map((word) => [name, word]),
      )
      assert.deepEqual(Object.fromEntries(logins), one.users, story.join('\n'))
      assert.equal((await watch.warnings()).length > 0, !isDeepStrictEqual(one.file, one.users), story.join('\n'))
      known.set(one.running, new Set([...(known.get(one.running) ?? []), ...Object.keys(one.users)]))
    }
    if (step !== 7 || !isCluster || !servers.every(({ running }) => running)) continue
    const [ofNodes] = servers[0].running!.warnings.sources
    assert.equal((await run(ofNodes)).length > 0, !isDeepStrictEqual(servers[0].users, servers[1].users))
  }
  for (const server of servers) await server.stop()
}

for (const seed of seedsFor('users', { kept: [], fresh: 2 })) {
  test(`the users of a single server follow the table, seed ${seed}`, (t) => check(t, seed, false))
  test(`the users of a cluster and its standby follow the table, seed ${seed}`, (t) => check(t, seed, true))
}

test('the watch warns while the file leaves the default user open', async (t) => {
  const server = new Server(t)
  fs.writeFileSync(server.path, 'user admin on\n')
  const { watch } = server.compose()
  await watch.warnings()
  assert.match(watch.accessWarnings[0].text, /does not list the default user/)
  fs.appendFileSync(server.path, 'user default on nopass\n')
  await watch.warnings()
  assert.deepEqual(watch.accessWarnings, [])
})
