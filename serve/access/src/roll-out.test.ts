/** The ACL file and the password reach the nodes of a cluster one after another. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Catalogue } from './catalogue.ts'
import { AccessRegistry, type AccessSettings, type UsersVersion } from './registry.ts'
import { bytesOf } from './text.ts'

const catalogue = new Catalogue([{ name: 'get', classes: ['read'], isOpen: false }])
const [admin, shop] = ['user admin on >admin\n', 'user shop on >secret\n']

function cluster(...members: string[]) {
  let record: UsersVersion | undefined
  const running = new Map<string, AccessRegistry>()
  const swap = async (next: UsersVersion): Promise<boolean> => {
    record = next
    for (const registry of running.values()) registry.receive(next)
    return true
  }
  return {
    running,
    async start(node: string, text?: string, more: AccessSettings = {}): Promise<AccessRegistry> {
      const registry = new AccessRegistry(catalogue, {
        ...(text && { file: { path: 'f', read: () => text } }),
        ...more,
      })
      registry.shared = { node, members, read: async () => record, swap, reload: async () => [] }
      running.set(node, registry)
      await registry.update(() => {})
      return registry
    },
    admitting: (name = 'shop', password = 'secret'): string =>
      members.filter((node) => running.get(node)?.users.authenticate(name, bytesOf(password))).join(''),
    isStored: (): boolean => record!.text.includes('user shop'),
  }
}

async function withStoredUser(): Promise<ReturnType<typeof cluster>> {
  const nodes = cluster('a', 'b')
  await nodes.start('b', admin)
  await (await nodes.start('a', admin)).update((users) => users.set('shop', ['on', '>secret']))
  return nodes
}

test('a stored user is deleted only once every node declares it', async () => {
  const { start, admitting, isStored } = await withStoredUser()
  await start('a', admin + shop)
  assert.deepEqual([admitting(), isStored()], ['ab', true])
  await start('b', admin + shop)
  assert.deepEqual([admitting(), isStored()], ['ab', false])
})

for (const [name, text] of Object.entries({ deleted: admin, off: `${admin}user shop off` })) {
  test(`a line that is ${name} during the roll-out uncovers no stored user`, async () => {
    const { start, admitting } = await withStoredUser()
    await start('a', admin + shop)
    await start('a', text)
    assert.equal(admitting(), '')
  })
}

test('a node that was down does not delete the user that a command has stored in place of a declared one', async () => {
  const { start, admitting, running } = cluster('a', 'b')
  for (const node of 'ab') await start(node, admin + shop)
  running.delete('b')
  await (await start('a', admin)).update((users) => users.set('shop', ['on', '>secret']))
  await start('b', admin)
  assert.equal(admitting(), 'ab')
})

test('a start without the ACL file ends no token or role, but a file without the line does', async () => {
  const { start } = cluster('a')
  const sinceAfter = async (text?: string) => (await start('a', text)).users.get('shop')?.since
  const first = await sinceAfter(admin + shop)
  assert.equal(await sinceAfter(), undefined)
  assert.equal(await sinceAfter(admin + shop), first)
  await sinceAfter(admin)
  assert.notEqual(await sinceAfter(admin + shop), first)
})

test('the shared password is replaced while both are accepted', async () => {
  const { start, admitting } = cluster('a', 'b')
  const both = (): string[] => ['old', 'new'].map((password) => admitting('default', password))
  for (const node of 'ab') await start(node, undefined, { password: 'old' })
  await start('a', undefined, { password: 'new', previousPassword: 'old' })
  assert.deepEqual(both(), ['ab', 'a'])
  for (const node of 'ab') await start(node, undefined, { password: 'new' })
  assert.deepEqual(both(), ['', 'ab'])
})
