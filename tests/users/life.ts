/**
 * A generated life of a server or cluster, whose oracle is a map of users. After each step it logs in with every password and
 * token that has ever existed, on every node. Exactly those in the map must get in.
 */

import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { Random } from '@orbitkv/base'
import { RawClient } from '../redis/resp.ts'

export interface Endpoints {
  readonly redis: number
  readonly http: string
  readonly etcd: string
}

export interface Deployment {
  /** The ACL file of every node. */
  readonly file: string
  /** One for each running node. */
  readonly endpoints: readonly Endpoints[]
  start(): Promise<void>
  stop(): Promise<void>
  /**
   * Events that must not change whose password gets in. Some run `meanwhile` while a node is down. A promotion resolves to
   * what it has said of lost writes.
   */
  readonly events: Readonly<Record<string, (meanwhile: () => Promise<void>) => Promise<unknown>>>
  /** Stops every node, calls `edit`, and starts them again. */
  restart(edit: () => void): Promise<void>
}

interface Entry {
  readonly isDeclared: boolean
  readonly isOn: boolean
  readonly password: string
}

/** Something that a login gave. It lasts until its user ends or gets another password, and an HTTP token until writes may be lost. */
interface Pass {
  readonly name: string
  readonly kind: string
  isValid: boolean
  isAccepted(endpoints: Endpoints): Promise<boolean>
}

const names = ['ada', 'bob', 'default']
const rights = ['~*', '&*', '+@all']

/** `steps` is their number, or the kind of each: `command`, `edit`, `restart` or the name of an event. */
export async function live(deployment: Deployment, seed: number, steps: number | readonly string[]): Promise<void> {
  const life = new Life(deployment, new Random(seed))
  life.writeFile()
  await deployment.start()
  try {
    for (const kind of typeof steps === 'number' ? Array(steps) : steps) await life.check(await life.step(kind))
  } catch (error) {
    throw new Error(`seed ${seed}, after: ${life.story.join('; ')}`, { cause: error })
  } finally {
    life.closeConnections()
    await deployment.stop()
  }
}

class Life {
  readonly story: string[] = []
  readonly #deployment: Deployment
  readonly #random: Random
  readonly #users = new Map<string, Entry>()
  readonly #passwords = new Map(names.map((name) => [name, [`${name}-0`]]))
  readonly #passes: Pass[] = []
  #connections: { name: string; client: RawClient; isEnded: boolean }[] = []

  constructor(deployment: Deployment, random: Random) {
    this.#deployment = deployment
    this.#random = random
  }

  /** Resolves to the name whose passwords are worth the slow login of the etcd API. */
  async step(chosen: string | undefined): Promise<string> {
    const random = this.#random
    const { endpoints, events } = this.#deployment
    const name = random.pick(names)
    const drawn = chosen ?? random.pick(['command', 'command', 'command', 'edit', 'edit', 'restart', 'event'])
    const kind = drawn in events ? 'event' : drawn
    if (kind === 'command') await this.#command(name)
    if (kind === 'edit') {
      this.#edit(name)
      for (const node of endpoints) assert.deepEqual(await asAdmin(node, 'ACL', 'LOAD'), { status: 'OK' })
    }
    if (kind === 'restart' || kind === 'event') this.closeConnections()
    if (kind === 'restart') {
      this.story.push('restart')
      await this.#deployment.restart(() => random.chance(2) && this.#edit(name))
    }
    if (kind === 'event') {
      const event = chosen ?? random.pick(Object.keys(events))
      this.story.push(event)
      const outcome = await events[event](() => this.#command(name))
      const tokens = this.#passes.filter(({ kind, isValid }) => kind === 'a token' && isValid)
      if (event === 'promotion') this.story.push(`(${outcome})`)
      if (event === 'restore' || outcome === 'may lose writes') for (const token of tokens) token.isValid = false
    }
    return name
  }

  async check(focus: string): Promise<void> {
    for (const endpoints of this.#deployment.endpoints) {
      assert.equal((await fetch(`${endpoints.http}/v1/kv/key`)).status, 401, 'no login')
      for (const [name, passwords] of this.#passwords) {
        const entry = this.#users.get(name)
        for (const password of passwords) {
          const isAdmitted = entry?.isOn === true && entry.password === password
          await this.#logIn(endpoints, { name, password }, isAdmitted, name === focus)
        }
      }
      for (const pass of this.#passes)
        assert.equal(await pass.isAccepted(endpoints), pass.isValid, `${pass.kind} of ${pass.name}`)
    }
    for (const { name, client, isEnded } of this.#connections) {
      const reply = await Promise.race([client.call('PING'), client.closed]).catch(() => undefined)
      assert.equal(reply === undefined, isEnded, `a connection of ${name}`)
    }
    this.#connections = this.#connections.filter(({ isEnded }) => !isEnded)
  }

  writeFile(): void {
    const declared = [...this.#users].filter(([, { isDeclared }]) => isDeclared)
    const lines = declared.map(([name, entry]) => ['user', name, ...rulesOf(entry)].join(' '))
    writeFileSync(this.#deployment.file, [`user admin on >admin ${rights.join(' ')}`, ...lines].join('\n'))
  }

  closeConnections(): void {
    for (const { client } of this.#connections.splice(0)) client.close()
  }

  async #logIn(endpoints: Endpoints, login: { name: string; password: string }, isAdmitted: boolean, isFocus: boolean) {
    const { name, password } = login
    const client = await RawClient.connect(endpoints.redis)
    assert.equal('status' in (await client.call('AUTH', name, password)), isAdmitted, `${password} on Redis`)
    if (isAdmitted && isFocus) this.#connections.push({ name, client, isEnded: false })
    else client.close()
    const basic = `Basic ${btoa(`${name}:${password}`)}`
    assert.equal(await isReadOverHttp(endpoints, basic), isAdmitted, `${password} on HTTP`)
    if (!isFocus) return
    const { token } = await post(`${endpoints.etcd}/v3/auth/authenticate`, login)
    assert.equal(token !== undefined, isAdmitted, `${password} on the etcd API`)
    if (!isAdmitted || endpoints !== this.#deployment.endpoints[0]) return
    const issued = await post(`${endpoints.http}/v1/tokens`, { rules: ['~*', '+get'] }, basic)
    const isReadOverEtcd = async ({ etcd }: Endpoints) =>
      'header' in (await post(`${etcd}/v3/kv/range`, { key: btoa('key') }, token))
    this.#passes.push(
      { name, kind: 'a token', isValid: true, isAccepted: (at) => isReadOverHttp(at, `Bearer ${issued.token}`) },
      { name, kind: 'an etcd token', isValid: true, isAccepted: isReadOverEtcd },
    )
  }

  async #command(name: string): Promise<void> {
    const next = this.#draw(name, false)
    const words = next === undefined ? ['DELUSER', name] : ['SETUSER', name, 'reset', ...rulesOf(next)]
    this.story.push(words.slice(0, 5).join(' '))
    const reply = await asAdmin(this.#random.pick(this.#deployment.endpoints), 'ACL', ...words)
    const before = this.#users.get(name)
    if (next === undefined && name === 'default') assert.match(JSON.stringify(reply), /cannot be removed/)
    else if (before?.isDeclared) {
      const isSame = next?.isOn === before.isOn && next.password === before.password
      assert.match(JSON.stringify(reply), isSame ? /OK/ : /declared by the ACL file/)
    } else {
      assert.ok(!('error' in reply), JSON.stringify(reply))
      this.#set(name, next)
    }
  }

  #edit(name: string): void {
    const next = this.#draw(name, true)
    this.story.push(`edit ${name} ${next === undefined ? 'out' : rulesOf(next).slice(0, 2).join(' ')}`)
    if (next !== undefined || this.#users.get(name)?.isDeclared) this.#set(name, next)
    this.writeFile()
  }

  /** Mostly keeps the last password, so that a user comes back as it was. */
  #draw(name: string, isDeclared: boolean): Entry | undefined {
    const random = this.#random
    if (random.chance(4)) return undefined
    const passwords = this.#passwords.get(name)!
    if (random.chance(4)) passwords.push(`${name}-${passwords.length}`)
    return { isDeclared, isOn: !random.chance(4), password: passwords.at(-1)! }
  }

  #set(name: string, next: Entry | undefined): void {
    const before = this.#users.get(name)
    const isEnded = next?.isOn !== true || next.isDeclared !== before?.isDeclared
    for (const pass of this.#passes)
      if (pass.name === name && (isEnded || next.password !== before?.password)) pass.isValid = false
    for (const connection of this.#connections) if (connection.name === name && isEnded) connection.isEnded = true
    if (next === undefined) this.#users.delete(name)
    else this.#users.set(name, next)
  }
}

function rulesOf({ isOn, password }: Entry): string[] {
  return [isOn ? 'on' : 'off', `>${password}`, ...rights]
}

export async function asAdmin({ redis }: Pick<Endpoints, 'redis'>, ...command: string[]) {
  const client = await RawClient.connect(redis)
  await client.call('AUTH', 'admin', 'admin')
  return client.call(...command).finally(() => client.close())
}

async function isReadOverHttp({ http }: Endpoints, authorization: string): Promise<boolean> {
  const reply = await fetch(`${http}/v1/kv/key`, { headers: { authorization } })
  assert.ok(reply.status === 401 || reply.status === 404, await reply.text())
  return reply.status === 404
}

async function post(url: string, body: object, authorization?: string): Promise<{ token?: string }> {
  const headers = { 'content-type': 'application/json', ...(authorization && { authorization }) }
  return (await fetch(url, { method: 'POST', headers, body: JSON.stringify(body) })).json() as Promise<object>
}
