/**
 * Tests of user changes made through the registry, and of permissions on key prefixes. Sharing users between workers is
 * tested elsewhere, with a whole server.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { AccessRegistry, bytesOf, Catalogue } from './index.ts'
import { User } from './user.ts'

const catalogue = new Catalogue([{ name: 'get', classes: ['read'], isOpen: false }])

test('an update is atomic and reports only the users that changed', async () => {
  const registry = new AccessRegistry(catalogue)
  const changed: string[] = []
  registry.users.onChange = ({ name }) => void changed.push(name)
  await assert.rejects(
    registry.update((users) => {
      users.set('first', ['on'])
      users.set('second', ['nonsense'])
    }),
    { code: 'access.bad_rule' },
  )
  await assert.rejects(
    registry.update((users) => users.set('', ['on'])),
    { code: 'access.bad_name' },
  )
  await registry.update((users) => users.set('third', ['on']))
  assert.deepEqual([registry.users.names, changed], [['default', 'third'], ['third']])
})

test('a change of one user parses and settles no other', async (t) => {
  const registry = new AccessRegistry(catalogue)
  const names = Array.from({ length: 200 }, (_, at) => `u${at}`)
  await registry.update((users) => names.map((name) => users.set(name, ['on', `>${name}`, '~a*', '+get'])))
  const calls = (['apply', 'settle'] as const).map((name) => t.mock.method(User.prototype, name).mock)
  const { changes } = await registry.update((users) => [users.set('u7', ['~b*']), users.remove('u8')])
  for (const call of calls) assert.ok(call.callCount() < 100, `${call.callCount()} calls`)
  assert.deepEqual(
    changes.map(({ action, target }) => `${action} ${target}`),
    ['changed u7', 'deleted u8'],
  )
  assert.match(registry.users.lines.find((line) => line.includes(' u7 '))!, / ~a\* ~b\* /)
  assert.equal(registry.users.names.length, names.length)
})

test('an older version is ignored, and endless conflicts end with an error', async () => {
  const registry = new AccessRegistry(catalogue)
  const recordOf = (line: string): string => JSON.stringify({ users: [line], since: [], declared: [] })
  registry.receive({ text: recordOf('user new on'), version: 2 })
  registry.receive({ text: recordOf('user old on'), version: 1 })
  registry.shared = {
    node: '',
    members: [],
    read: async () => undefined,
    swap: async () => false,
    reload: async () => [],
  }
  await assert.rejects(
    registry.update((users) => users.remove('new')),
    { code: 'access.contended' },
  )
  assert.deepEqual(registry.users.names, ['default', 'new'])
})

test('a prefix is allowed only if every key under it is readable', () => {
  const { users } = new AccessRegistry(catalogue)
  const allows = (rules: string, prefix: string): boolean => {
    users.set('user', ['reset', ...rules.split(' ')])
    return users.get('user')!.allowsPrefix(0, bytesOf(prefix))
  }
  for (const rules of ['+get ~*', '+get ~a*', '+get %R~?b*', '(+get ~ab*)']) assert.ok(allows(rules, 'ab'), rules)
  for (const rules of ['~*', '+get ~ab', '+get ~abc*', '+get %W~a*', '+get ~a[b*', '+get (~a*)'])
    assert.ok(!allows(rules, 'ab'), rules)
  assert.ok(!allows('+get ~a\\*', 'a*'))
  for (const glob of ['[^_]*', 'a[a-c]*']) assert.ok(allows(`+get ~${glob}`, 'ab'), glob)
  for (const glob of ['ab[^_]*', 'a[b-]*', 'a[b\\]*']) assert.ok(!allows(`+get ~${glob}`, 'ab'), glob)
})
